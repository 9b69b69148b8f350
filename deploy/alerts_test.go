package deploy

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	must.OK(t, err)
	return string(text)
}

// TestAlerts runs alerts_test.yaml with Prometheus' own program.
func TestAlerts(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	_, _ = read(t, "alerts.yaml"), read(t, "alerts_test.yaml") // "go test" notices a change of files that the test reads itself
	cache, err := fetch.Open(proc.Self(), t.Logf)
	must.OK(t, err)
	promtool, err := cache.Promtool(testkit.Context(t))
	if err != nil {
		t.Skipf("the alerts were not tried, because there is no promtool: %v", err)
	}
	if out, err := exec.CommandContext(t.Context(), promtool, "test", "rules", "alerts_test.yaml").CombinedOutput(); err != nil {
		t.Errorf("promtool test rules alerts_test.yaml: %v\n%s", err, out)
	}
}

// TestAlertsNames: the metrics are there, and each alert has a test.
func TestAlertsNames(t *testing.T) {
	t.Parallel()
	rules, tests, reference := read(t, "alerts.yaml"), read(t, "alerts_test.yaml"), metrics.Reference()
	names := regexp.MustCompile(`walpost_\w+`).FindAllString(rules+tests, -1)
	for _, name := range names {
		if !strings.Contains(reference, "| `"+name+"` |") {
			t.Errorf("there is no metric %s", name)
		}
	}
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(rules, -1)
	for _, alert := range alerts {
		if !strings.Contains(tests, `"`+alert[1]+`"`) {
			t.Errorf("alerts_test.yaml does not test %s", alert[1])
		}
	}
	if len(names) == 0 || len(alerts) == 0 {
		t.Errorf("%d metrics and %d alerts found", len(names), len(alerts))
	}
}
