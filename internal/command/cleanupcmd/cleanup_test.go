package cleanupcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/slot/catalog"
)

func TestPlanSaysWhyRowsAreKept(t *testing.T) {
	t.Parallel()
	kept := func(why retention.Kept) map[retention.Kept]*retention.Count {
		return map[retention.Kept]*retention.Count{why: {Rows: 2}}
	}
	for want, r := range map[string]*retention.Result{
		"they are younger than 72h":            {Kept: kept(retention.Young)},
		"they may be missing in Kafka; gap 7":  {Kept: kept(retention.InGap), Gap: problem.Do("gap 7")},
		`"walpost quarantine list" shows them`: {Kept: kept(retention.Quarantined)},
		`"walpost hold list" shows why`:        {Kept: kept(retention.Held)},
		"drop entire partitions: a, b":         {Dropped: []string{"a", "b"}},
		"delete 3 rows":                        {Deleted: retention.Count{Rows: 3}},
	} {
		if plan := strings.Join(cleanupSteps([]*retention.Result{r}, 72*time.Hour), "\n"); !strings.Contains(plan, want) {
			t.Errorf("%q is not in:\n%s", want, plan)
		}
	}
}

func TestOneBlockedTableIsAFinding(t *testing.T) {
	t.Parallel()
	results := []*retention.Result{{Table: "a"}, {Table: "b", Blocked: "no relay has run", Fix: problem.Do("start one")}}
	if err := blocked(results[:1]); err != nil {
		t.Error(err)
	}
	if err := blocked(results); cli.ExitCode(err) != cli.Findings || !strings.Contains(err.Error(), "no row of b") || problem.Hint(err) != "start one" {
		t.Errorf("got %v", err)
	}
}

// The options of a hold are checked before the command connects: this App cannot load a configuration.
func TestHoldOptions(t *testing.T) {
	t.Parallel()
	for want, f := range map[string]HoldOptions{
		"error: no rows are selected": {Reason: "audit"},
		"error: --reason is missing":  {Tenant: "acme"},
		"error: --aggregate":          {Aggregate: "order/", Reason: "audit"},
		"is not in the future":        {Tenant: "acme", Until: "2001-01-01", Reason: "audit"},
		"aggregate type order\n":      {Aggregate: "order", Plan: true},
		"order/1 of tenant acme\n":    {Aggregate: "order/1", Tenant: "acme", Plan: true},
		"until 2999-01-01T00:00:00Z":  {Tenant: "acme", Until: "2999-01-01", Plan: true},
		"rows of tenant acme until 2": {Tenant: "acme", Until: "90d", Plan: true}, // a duration counts forward
	} {
		var out strings.Builder
		cli.PrintError(&out, AddHold(t.Context(), &command.App{Stdout: &out}, &f), nil)
		if !strings.Contains(out.String(), want) {
			t.Errorf("%+v: %q is not in: %s", f, want, &out)
		}
	}
}

func TestProgressCountsTables(t *testing.T) {
	t.Parallel()
	tables := []retention.Table{{Def: &catalog.Definition{Table: catalog.Table{Schema: "a", Name: "t"}}}, {Def: &catalog.Definition{Table: catalog.Table{Schema: "b", Name: "t"}}}}
	if several, one := progressLabels(tables)["b.t"], progressLabels(tables[:1])["a.t"]; !strings.Contains(several, "2 of 2") || one != "blocks of a.t" {
		t.Errorf("got %q and %q", several, one)
	}
}
