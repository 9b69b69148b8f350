package quarantine

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// asked is a quarantine that notes what waits again.
type asked struct {
	forgotten
	kept []checkpoint.Quarantined
}

func (a *asked) Keep(_ context.Context, list []checkpoint.Quarantined) error {
	a.kept = append(a.kept, list...)
	return nil
}

func (a *asked) Waiting(context.Context, int64) (*checkpoint.Quarantined, error) {
	return &checkpoint.Quarantined{ID: 9, Row: true, Reason: sink.RowTooLarge}, nil
}

// TestRowTooLargeEndsNoSecondRelay: a relay ended while it published a row that was too large before, as for want of memory. The
// next one does not read the row, until an operator asks for it again.
func TestRowTooLargeEndsNoSecondRelay(t *testing.T) {
	t.Parallel()
	var store asked
	q, read := newKeeper(t), 0
	q.term.wentBackAt = 1 // the database was restored, too, and may not know what was published
	q.opt.Store = &store
	q.sink.Sink = &hasValues{}
	q.opt.Remake = func(context.Context, *checkpoint.Quarantined) (*sink.Record, bool, error) {
		read++
		return &sink.Record{Topic: "t"}, true, nil
	}
	large := checkpoint.Quarantined{ID: 7, Topic: "t", Key: []byte("a"), Row: true, Reason: sink.RowTooLarge, Refusal: &stored.Failure{Text: "26214400 bytes"}, RetryAt: time.Now()}
	for range 2 {
		must.OK(t, q.Begin(t.Context(), &checkpoint.InQuarantine{
			Open: []checkpoint.Unpublished{{ID: 9, Remade: true}}, Releasing: []checkpoint.Quarantined{large, {ID: 8, Topic: "t", Key: []byte("a")}},
		}))
		large = store.kept[len(store.kept)-1]
		if read > 0 || large.ID != 7 || !large.RetryAt.IsZero() || strings.Count(large.Refusal.Text, "a relay ended") != 1 || !slices.Equal(store.unreleased, []int64{8}) {
			t.Fatalf("read %d times, waits as %+v; to be released again: %v", read, large, store.unreleased)
		}
	}
	if _, _, err := q.publisher.buildRecord(t.Context(), &large); !errors.Is(err, errNotRequested) || read > 0 || !slices.Equal(store.unreleased, []int64{7}) {
		t.Errorf("released with another event of its key: %v, read %d times", err, read)
	}
	large.RetryAt = time.Now()
	if _, _, err := q.publisher.buildRecord(t.Context(), &large); err != nil || read != 1 {
		t.Errorf("when an operator asks for it: %v, read %d times", err, read)
	}
}
