package recovercmd

import (
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/slot"
)

// TestRecoverFillsWhatWasPlanned: a gap that is noted while recover waits is none of its plan, unless the plan has all
// its rows. What the relay fills by itself is waited for.
func TestRecoverFillsWhatWasPlanned(t *testing.T) {
	t.Parallel()
	r := &recovering{gaps: []checkpoint.Gap{{ID: 1, PublishedBefore: "900"}, {ID: 2, PublishedBefore: "1000"}}}
	gaps, others := r.split([]checkpoint.Gap{
		{ID: 2, PublishedBefore: "1000"}, {ID: 3}, {ID: 4, Requested: true}, {ID: 5, PublishedBefore: "899"}, {ID: 6, PublishedBefore: "901"},
		{ID: 7, PublishedBefore: "901", Reason: checkpoint.AnotherKafka},
	})
	if len(gaps) != 3 || gaps[0].ID != 2 || gaps[1].ID != 4 || gaps[2].ID != 6 || len(others) != 3 {
		t.Errorf("to be filled: %v, others: %v", gaps, others)
	}
}

// TestRecoverAsksWhichGap: the events of one gap may not be wanted. So recover fills none before --gap says which, and then that one alone.
func TestRecoverAsksWhichGap(t *testing.T) {
	t.Parallel()
	open := func(apart bool) *recovering {
		return &recovering{Session: &command.Session{Config: &config.Config{}}, gaps: []checkpoint.Gap{
			{ID: 1, Reason: checkpoint.SlotMoved, Apart: apart}, {ID: 2, Reason: checkpoint.AnotherKafka, Apart: apart}, {ID: 3, Reason: checkpoint.SlotLost, Apart: apart},
		}}
	}
	if r := open(false); r.choose() != nil || len(r.gaps) != 3 {
		t.Errorf("all are wanted: %v", r.gaps)
	}
	err := open(true).choose()
	exit, ok := errors.AsType[*problem.Error](err)
	if !ok || exit.Code != cli.Decision || !strings.Contains(err.Error(), "gap 2: ") {
		t.Fatalf("got %v", err)
	}
	for i, p := range exit.Err.(command.Problems)[1:] {
		if want := []string{"--gap 1", "--gap 2", "--gap 3"}[i]; !strings.Contains(problem.Hint(p), `"walpost recover `+want+`"`) {
			t.Errorf("%v: %s", p, problem.Hint(p))
		}
	}
	r := open(true)
	r.flags.Gaps = []int64{1}
	if err := r.choose(); err != nil || len(r.gaps) != 1 || r.gaps[0].ID != 1 {
		t.Fatalf("got %v, %v", r.gaps, err)
	}
	if gaps, others := r.split(open(true).gaps); len(gaps) != 1 || len(others) != 0 {
		t.Errorf("to be filled: %v, others: %v", gaps, others)
	}
}

// TestRecoverNamesTheOrder: the plan says that several tables do not keep the order of their commits.
func TestRecoverNamesTheOrder(t *testing.T) {
	t.Parallel()
	for _, rows := range [][]string{{"all rows in a"}, {"all rows in a", "all rows in b"}} {
		if plan := strings.Join(publishing(rows), "\n"); strings.Contains(plan, "table by table") != (len(rows) > 1) {
			t.Errorf("%q: %s", rows, plan)
		}
	}
}

// TestRecoverBesideWaitingEvents: without a gap, Kafka still lacks what waits in the slot.
func TestRecoverBesideWaitingEvents(t *testing.T) {
	t.Parallel()
	active := &slot.Info{Active: true}
	for want, got := range map[string]string{
		"the relay is stalled: no column payload": noGapText(active, &diagnose.Status{State: "holding", Detail: new("no column payload")}),
		"no relay is reading the slot":            noGapText(&slot.Info{}, nil),
		"nothing is known to be missing":          noGapText(active, &diagnose.Status{State: "streaming"}),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}
