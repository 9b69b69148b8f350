package quarantine

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
)

// manyDue is a quarantine with several rounds of due keys. Each round counts as published when it is read.
type manyDue struct {
	counted
	census           *Census
	rounds, censuses int
}

func (m *manyDue) Quarantine(context.Context) (*checkpoint.QuarantineSummary, error) {
	m.censuses++
	return &checkpoint.QuarantineSummary{Events: int64(m.rounds * checkpoint.DueAtOnce)}, nil
}

func (*manyDue) Forget(context.Context) error { return nil }

func (m *manyDue) Due(context.Context) (groups []checkpoint.Group, _ error) {
	if m.rounds == 0 {
		return nil, nil
	}
	m.rounds--
	m.census.add(usage{events: -checkpoint.DueAtOnce}, usage{})
	for i := range checkpoint.DueAtOnce {
		groups = append(groups, checkpoint.Group{Topic: "t", Key: []byte(strconv.Itoa(i))})
	}
	return groups, nil
}

// TestBacklogIsReleasedWithoutPauses: one call releases all rounds, and the quarantine is counted only before and after them.
func TestBacklogIsReleasedWithoutPauses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newKeeper(t)
		store := &manyDue{census: q.Releaser.census.Census, rounds: 5}
		q.sink.Sink = &usable{}
		q.opt.Store = store
		q.Releaser.on.Store(true)
		must.OK(t, q.Releaser.census.refresh(t.Context(), false))
		var history History
		must.OK(t, q.ReleaseDue(t.Context(), t.Context(), &history))
		if store.rounds != 0 || store.censuses != 1 {
			t.Errorf("%d rounds are left after %d censuses, want 0 after 1", store.rounds, store.censuses)
		}
		must.OK(t, q.ReleaseDue(t.Context(), t.Context(), &history))
		if store.censuses != 2 {
			t.Errorf("%d censuses, want another one after the backlog", store.censuses)
		}
	})
}
