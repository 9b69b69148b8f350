package initcmd

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
)

// TestProgressAfterPrompt: the work that follows an answer shows its running time.
func TestProgressAfterPrompt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var terminal strings.Builder
		var line cli.BusyLine
		stop := line.Show(&terminal, "working")
		confirmed := askToContinue(strings.NewReader("y\n"), line.Wrap(&terminal))
		time.Sleep(2500 * time.Millisecond)
		stop()
		if !confirmed || !strings.Contains(terminal.String(), "working: 2s") {
			t.Errorf("confirmed: %v, after %q", confirmed, terminal.String())
		}
	})
}
