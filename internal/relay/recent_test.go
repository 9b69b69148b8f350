package relay

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot/catalog"
)

func wantSettled(t *testing.T, r *recent, mark pglogrepl.LSN, names []string, want ...string) {
	t.Helper()
	var got []string
	for table, xid := range r.settled(mark, names) {
		got = append(got, xid+" "+table)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("at the mark %d, got %q, want %q", mark, got, want)
	}
}

func TestRecentNamesTheLastTransactionOfEveryTable(t *testing.T) {
	t.Parallel()
	names := []string{"a", "b", "c"}
	var r recent
	wantSettled(t, &r, 10, names)
	r.saw(10, 701, 0)
	wantSettled(t, &r, 20, names, "701 a")
	r.saw(20, 702, 0)
	r.saw(30, 703, 2)
	r.saw(40, 704, 1)
	wantSettled(t, &r, 50, names, "702 a", "703 c", "704 b")
}

func TestRecentFollowsATableThatIsAlwaysAheadOfTheMark(t *testing.T) {
	t.Parallel()
	names := []string{"busy", "quiet"}
	var r recent
	r.saw(10, 701, 1)
	r.saw(20, 702, 0)
	wantSettled(t, &r, 20, names, "701 quiet")
	r.saw(30, 703, 0)
	wantSettled(t, &r, 30, names, "701 quiet", "702 busy")
	wantSettled(t, &r, 31, names, "701 quiet", "703 busy")
}

func TestRecentNamesARecreatedTableOnce(t *testing.T) {
	t.Parallel()
	var r recent
	r.saw(10, 701, 0)
	r.saw(20, 702, 1)
	wantSettled(t, &r, 30, []string{"a", "a"}, "702 a")
}

// recentStore keeps the transactions of the last save.
type recentStore struct {
	*left
	saved *atomic.Pointer[map[string]string]
}

func (s recentStore) Save(ctx context.Context, c checkpoint.Checkpoint, fresh bool) error {
	s.saved.Store(&c.LastTransactions)
	return s.left.Save(ctx, c, fresh)
}

func TestRecentDoesNotReplaceTheTransactionsOfAnotherInstance(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(100), claimed: leftAt(100)}
		b := withLeft(t, l)
		var saved atomic.Pointer[map[string]string]
		b.useStore(recentStore{l, &saved})
		b.start()
		_, end := b.commit(row{"1", "a", "one"})
		b.awaitConfirmed(end)
		b.await("a saved transaction", func() bool { return saved.Load() != nil && len(*saved.Load()) == 1 })

		b.refuse(&problem.Error{Kind: catalog.ErrInUse})
		b.cut()
		b.await("a standby", b.relay.WaitsForSlot)
		synctest.Wait()
		saved.Store(nil)
		b.refuse(nil)
		time.Sleep(time.Minute)
		b.stop(errStopped)
		_ = b.result()
		if got := saved.Load(); got == nil || len(*got) > 0 {
			t.Errorf("after the takeover, the relay saved %q, want a save without transactions", got)
		}
	})
}
