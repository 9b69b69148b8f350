package health

import (
	"os"
	"regexp"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestLabelsAreDocumented(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/monitoring.md")
	must.OK(t, err)
	for code, text := range labels {
		if !regexp.MustCompile(`\| ` + text + ` \|.*` + "`" + code + "`").Match(page) {
			t.Errorf("monitoring.md lacks the label of %s", code)
		}
	}
}
