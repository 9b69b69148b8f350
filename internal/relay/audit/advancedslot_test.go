package audit

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot/catalog"
)

// comparing completes a check for a relay that is ready, and has no checkpoint.
func comparing(a AdvancedSlot) *AdvancedSlot {
	a.Log = zap.NewNop()
	a.Gaps = continuity.NewBook(continuity.BookOptions{Describe: func(*checkpoint.Gap) {}, Log: a.Log, Now: time.Now})
	a.Relay = func() health.Snapshot { return health.Snapshot{Ready: true} }
	a.Published = func() *catalog.Published { return nil }
	a.CheckpointOff = func() bool { return true }
	return &a
}

// TestRowsStayWhileTheyAreCompared: no row is deleted before it is known whether the slot was advanced, also
// while the comparison fails.
func TestRowsStayWhileTheyAreCompared(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var calls []string
		r := comparing(AdvancedSlot{
			KeepRows: func(context.Context) (func(), error) {
				calls = append(calls, "keep")
				return func() { calls = append(calls, "release") }, nil
			},
			CountMissing: func(_ context.Context, _ time.Time, before string) (int64, error) {
				if before != "700" {
					t.Errorf("rows without a time count from transaction %q on, want 700", before)
				}
				if calls = append(calls, "count"); len(calls) == 2 {
					return 0, errors.New("the server is away")
				}
				return 0, nil
			},
		})
		if !r.Compare(t.Context(), checkpoint.Gap{PublishedBefore: "700"}) {
			t.Error("it is not known")
		}
		if diff := cmp.Diff([]string{"keep", "count", "count", "release"}, calls); diff != "" {
			t.Error(diff)
		}
	})
}

// TestI9NothingCompared: where the events cannot be compared, a gap says so. While the relay is not ready, or still catches up, the
// comparison is tried on. A relay that may not read what it would have to compare runs without. One that has lost the slot leaves
// the comparison to the one that has it.
func TestI9NothingCompared(t *testing.T) {
	t.Parallel()
	noRight := &problem.Error{Kind: catalog.ErrDenied, Text: "read public.outbox_events"}
	for name, tt := range map[string]struct {
		before health.Snapshot // the first hundred times
		first  error
		then   error
		gaps   int
		over   bool
	}{
		"no room":                    {health.Snapshot{}, errors.New("Kafka is away"), errors.New("no room for what is compared"), 1, true},
		"no right to the table":      {health.Snapshot{}, errors.New("Kafka is away"), noRight, 0, true},
		"a long time to catch up":    {health.Snapshot{Ready: true}, ErrNotConfirmed, nil, 0, true},
		"a partition has no leader":  {health.Snapshot{Ready: true}, &client.StalledError{}, nil, 0, true},
		"another relay has the slot": {health.Snapshot{}, errors.New("Kafka is away"), errors.New("no room for what is compared"), 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			tries := 0
			r := comparing(AdvancedSlot{CountMissing: func(context.Context, time.Time, string) (int64, error) {
				if tries++; tries <= 100 {
					return 0, tt.first
				}
				return 0, tt.then
			}})
			r.Relay = func() health.Snapshot {
				switch {
				case tries <= 100:
					return tt.before
				case !tt.over:
					return health.Snapshot{State: health.WaitingForSlot}
				}
				return health.Snapshot{Ready: true}
			}
			over := r.Compare(t.Context(), checkpoint.Gap{From: 50, To: 100, Reason: checkpoint.SlotMoved})
			gaps := r.Gaps.Open()
			if len(gaps) != tt.gaps || over != tt.over || tries <= 100 || tt.gaps > 0 && !strings.Contains(gaps[0].Detail, tt.then.Error()) {
				t.Errorf("%s: over %t after %d tries, gaps %+v", name, over, tries, gaps)
			}
		})
	}
}

func TestFirstFailedComparisonIsLogged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := comparing(AdvancedSlot{CountMissing: func(context.Context, time.Time, string) (int64, error) { return 0, errors.New("no room") }})
		core, logs := observer.New(zap.WarnLevel)
		r.Log = zap.New(core)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if over := r.Compare(ctx, checkpoint.Gap{}); over || logs.Len() != 1 {
			t.Errorf("over %t, logs %v", over, logs.All())
		}
	})
}

// TestMissingEventsProveNoAdvance: events that Kafka has lost are missing in the same way.
func TestMissingEventsProveNoAdvance(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := comparing(AdvancedSlot{CountMissing: func(context.Context, time.Time, string) (int64, error) { return 3, nil }})
		r.Compare(t.Context(), checkpoint.Gap{From: 50, To: 100, Reason: checkpoint.SlotMoved})
		if gaps := r.Gaps.Open(); len(gaps) != 1 || !strings.Contains(gaps[0].Detail, "advanced") || !strings.Contains(gaps[0].Detail, "Kafka has lost them") {
			t.Errorf("gaps %+v, want one that names both causes", gaps)
		}
	})
}
