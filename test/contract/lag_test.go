package contract

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestCaughtUpRecipe checks that the command of docs/recipes.md shows a lag for an unread event, and none for a relay's restart.
func TestCaughtUpRecipe(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	a := newArena(t, named(t, "Python psycopg").prepare(t))
	relay := a.walpost("run", "--admin-listen", "127.0.0.1:0")
	a.depositEverywhere(relay, 1)
	must.OK(t, relay.stop())
	relay = a.walpost("run", "--admin-listen", "127.0.0.1:0")
	a.catchUp()

	describe := a.recipe("Checking that a consumer has caught up")[0]
	lagging := regexp.MustCompile(`\.account +\d+ +\d+ +\d+ +[1-9]`)
	if description := a.runKafkaTool(describe); lagging.MatchString(description) {
		t.Errorf("without an unread event:\n%s", description)
	}
	a.depositEverywhere(relay, 1)
	if description := a.runKafkaTool(describe); !lagging.MatchString(description) {
		t.Errorf("with unread events:\n%s", description)
	}
}

// TestOffsetAlerts runs promtool on the rules of docs/reference/consumer-alerts.md.
func TestOffsetAlerts(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	rules := manual.Read(t, "reference/consumer-alerts.md", "Offsets").Block("groups:")
	reference, err := os.ReadFile("../../docs/reference/metrics.md")
	must.OK(t, err)
	for _, name := range regexp.MustCompile(`walpost_\w+`).FindAllString(rules, -1) {
		if !strings.Contains(string(reference), "`"+name+"`") {
			t.Errorf("there is no metric %s", name)
		}
	}
	cache, err := fetch.Open(proc.Self(), t.Logf)
	must.OK(t, err)
	promtool, err := cache.Promtool(testkit.Context(t))
	must.OK(t, err)
	dir := t.TempDir()
	must.OK(t, os.CopyFS(dir, os.DirFS("testdata/alerts")))
	must.OK(t, os.WriteFile(filepath.Join(dir, "rules.yaml"), []byte(rules), 0o600))
	startProcess(t, nil, promtool, "test", "rules", filepath.Join(dir, "offsets.yaml")).must(0)
}
