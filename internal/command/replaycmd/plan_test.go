package replaycmd

import (
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/slot/tablescan"
)

// TestReplayBesideAGap: the plan does not name "walpost recover" where that publishes nothing.
func TestReplayBesideAGap(t *testing.T) {
	t.Parallel()
	for name, polled := range map[string]bool{config.SourceSlot: false, config.SourcePoll: true} {
		r := &replaying{Session: &command.Session{Source: source.Of(&config.Config{Source: name})}, flags: &Options{}}
		r.plan.gaps = []checkpoint.Gap{{ID: 1, Polled: polled}}
		if plan := strings.Join(r.steps(), "\n"); strings.Contains(plan, "walpost recover") == polled {
			t.Errorf("polled %t: %s", polled, plan)
		}
	}
}

// TestReplayIsNotComplete: the plan says which rows are left out because an older transaction is open, and how they are published later.
func TestReplayIsNotComplete(t *testing.T) {
	t.Parallel()
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	r := &replaying{flags: &Options{}}
	r.plan.add(tablescan.Span{Rows: 2, First: at, Last: at.Add(time.Minute)})
	r.plan.add(tablescan.Span{Rows: 1, First: at.Add(-time.Minute), Last: at})
	r.plan.add(tablescan.Span{})
	want := "run this again with --from 2026-01-02T03:03:05Z --to 2026-01-02T03:05:05.000001Z"
	if plan := strings.Join(r.steps(), "\n"); !strings.Contains(plan, "skip 3 rows that were written from 2026-01-02T03:03:05Z to 2026-01-02T03:05:05Z") || !strings.Contains(plan, want) {
		t.Errorf("plan:\n%s", plan)
	}
	if err := r.refused(); err == nil || !strings.Contains(err.Error(), "3 rows") || !strings.Contains(problem.Hint(err), want) {
		t.Errorf("none is published: %v", err)
	}
	r.plan = replayPlan{}
	r.plan.add(tablescan.Span{Rows: 1})
	if plan := strings.Join(r.steps(), "\n"); !strings.Contains(plan, "1 of the newest rows") || strings.Contains(plan, "--from") {
		t.Errorf("without times:\n%s", plan)
	}
}
