package deploy

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/relay/health"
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

// TestAlerts runs the rules' tests with Prometheus' own program.
func TestAlerts(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	cache, err := fetch.Open(proc.Self(), t.Logf)
	must.OK(t, err)
	promtool, err := cache.Promtool(testkit.Context(t))
	if err != nil {
		testkit.Missing(t, "promtool", err)
	}
	for _, rules := range []string{"alerts", "consumer-alerts"} {
		_, _ = read(t, rules+".yaml"), read(t, rules+"_test.yaml") // "go test" notices a change of files that the test reads itself
		if out, err := exec.CommandContext(t.Context(), promtool, "test", "rules", rules+"_test.yaml").CombinedOutput(); err != nil {
			t.Errorf("promtool test rules %s_test.yaml: %v\n%s", rules, err, out)
		}
	}
}

func TestConsumerAlertsUseReleasedMetrics(t *testing.T) {
	t.Parallel()
	released := read(t, "../outbox/outboxprom/surface_test.go")
	for _, name := range regexp.MustCompile(`walpost_\w+`).FindAllString(read(t, "consumer-alerts.yaml"), -1) {
		if !strings.Contains(released, `"`+name+" {") {
			t.Errorf("there is no metric %s", name)
		}
	}
}

// TestAlertsNames: the metrics are there, and each alert has a test.
func TestAlertsNames(t *testing.T) {
	t.Parallel()
	rules, tests, reference := read(t, "alerts.yaml"), read(t, "alerts_test.yaml"), read(t, "../docs/reference/metrics.md")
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

// TestAlertsFollowCodes compares the alerts' links and severities with the table of findings.
func TestAlertsFollowCodes(t *testing.T) {
	t.Parallel()
	rules := read(t, "alerts.yaml")
	covered := map[string]bool{}
	for _, alert := range strings.Split(rules, "- alert: ")[1:] {
		m := regexp.MustCompile(`(?s)\{severity: (\w+)\}.*runbook_url: .*/codes\.md#(\w*)`).FindStringSubmatch(alert)
		if m == nil || m[2] != "" && !slices.Contains(health.Codes(), health.ParseCode(m[2])) {
			t.Fatalf("no link to a code in %s", alert)
		}
		covered[m[2]] = covered[m[2]] || health.ParseCode(m[2]).Kind().Alert == health.Alert(m[1])
	}
	for _, m := range regexp.MustCompile(`code!~"(.*?)"`).FindAllStringSubmatch(rules, -1) {
		for code := range strings.SplitSeq(m[1], "|") {
			if !covered[code] {
				t.Errorf("%s is excluded from the general alerts, and has none with its severity", code)
			}
		}
	}
	for _, labels := range regexp.MustCompile(`\b(by|on) \(.*?\)`).FindAllString(rules, -1) {
		if !strings.Contains(labels, "cluster, namespace, job, slot") {
			t.Errorf("%s merges installations", labels)
		}
	}
}

// TestAlertsListRisks compares the rule walpost:risks with the table of findings.
func TestAlertsListRisks(t *testing.T) {
	t.Parallel()
	risks := []string{health.Lagging.String()}
	unready := []health.Code{health.Gap, health.KafkaMoved}
	for _, code := range health.Codes() {
		if kind := code.Kind(); kind.Alert == health.Page && kind.Impact < health.Delays && !slices.Contains(unready, code) {
			risks = append(risks, code.String())
		}
	}
	slices.Sort(risks)
	if want := `code=~"` + strings.Join(risks, "|") + `"`; !strings.Contains(read(t, "alerts.yaml"), want) {
		t.Errorf("walpost:risks must select %s", want)
	}
}
