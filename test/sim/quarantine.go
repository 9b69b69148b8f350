package sim

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// kept is a row of walpost.quarantine, with the rules of checkpoint's statements.
type kept struct {
	checkpoint.Quarantined
	releasing bool
	gone      bool      // deleted
	due       time.Time // retry_at; zero: NULL
}

func (k *kept) open() bool {
	return k.State == checkpoint.StateRefused || k.State == checkpoint.StateBehind || k.State == checkpoint.StateTopic
}

func (k *kept) isDue() bool { return !k.due.IsZero() && !k.due.After(time.Now()) }

// in says whether a row belongs to a group.
func (k *kept) in(g checkpoint.Group) bool {
	if k.Topic != g.Topic || !k.open() {
		return false
	}
	if g.All {
		return k.State == checkpoint.StateTopic
	}
	return k.State != checkpoint.StateTopic && bytes.Equal(k.Key, g.Key)
}

func (k *kept) group() checkpoint.Group {
	if k.State == checkpoint.StateTopic {
		return checkpoint.Group{Topic: k.Topic, All: true}
	}
	return checkpoint.Group{Topic: k.Topic, Key: k.Key}
}

// follows says whether it is a newer event of the same key.
func (k *kept) follows(q *checkpoint.Quarantined) bool {
	return k.Topic == q.Topic && bytes.Equal(k.Key, q.Key) && (k.Commit > q.Commit || k.Commit == q.Commit && k.Ordinal > q.Ordinal)
}

// byID finds an event.
func (pg *postgres) byID(id int64) *kept {
	return pg.quarantine[slices.IndexFunc(pg.quarantine, func(k *kept) bool { return k.ID == id })]
}

// mine fails for a store that has a successor.
func (s *store) mine() error {
	if s.pg.tables == nil || s.epoch != s.pg.epoch {
		return fmt.Errorf("quarantine: %w", checkpoint.ErrTakenOver)
	}
	return nil
}

// changed is for statements that write to the table.
func (s *store) changed(format string, args ...any) {
	s.pg.end += 152
	s.pg.world.log("postgres", "quarantine of "+s.who.name+": "+format, args...)
}

func ids(list []checkpoint.Quarantined) (names []string) {
	for _, q := range list {
		names = append(names, fmt.Sprintf("%s(%s)", q.EventID, q.State))
	}
	return names
}

// Keep implements relay.QuarantineStore.
func (s *store) Keep(ctx context.Context, list []checkpoint.Quarantined) error {
	var fresh, again []checkpoint.Quarantined
	for _, q := range list {
		q.Key, q.Value, q.Headers = bytes.Clone(q.Key), bytes.Clone(q.Value), slices.Clone(q.Headers)
		if q.ID == 0 {
			fresh = append(fresh, q)
		} else {
			again = append(again, q)
		}
	}
	if len(again) > 0 {
		if err := s.do(ctx, "keep", func() error { return s.keepAgain(again) }); err != nil || len(fresh) == 0 {
			return err
		}
	}
	return s.do(ctx, "keep", func() error {
		if err := s.mine(); err != nil {
			return err
		}
		for _, q := range fresh {
			if slices.ContainsFunc(s.pg.quarantine, func(k *kept) bool { return k.Commit == q.Commit && k.Ordinal == q.Ordinal && k.Digest == q.Digest }) {
				continue
			}
			q.ID, q.Since, q.Attempts = int64(len(s.pg.quarantine)+1), time.Now(), 1
			at := len(s.pg.quarantine)
			if q.Again { // newer ones of its key go after it
				if newer := slices.IndexFunc(s.pg.quarantine, func(k *kept) bool { return k.open() && !k.releasing && k.follows(&q) }); newer >= 0 {
					at = newer
				}
			}
			s.pg.quarantine = slices.Insert(s.pg.quarantine, at, &kept{Quarantined: q, due: q.RetryAt})
		}
		s.changed("keep %v", ids(fresh))
		return nil
	})
}

func (s *store) keepAgain(list []checkpoint.Quarantined) error {
	if err := s.mine(); err != nil {
		return err
	}
	for _, q := range list {
		if k := s.pg.byID(q.ID); k.open() {
			k.State, k.Reason, k.Detail, k.Topic, k.Partition, k.Key = q.State, q.Reason, q.Detail, q.Topic, q.Partition, q.Key
			k.releasing, k.due = false, q.RetryAt
			k.Attempts++
		}
	}
	s.changed("keep again %v", ids(list))
	return nil
}

// InQuarantine implements relay.QuarantineStore.
func (s *store) InQuarantine(ctx context.Context, from pglogrepl.LSN) (*checkpoint.InQuarantine, error) {
	read := make(chan *checkpoint.InQuarantine, 1)
	err := s.do(ctx, "read the quarantine", func() error {
		in := &checkpoint.InQuarantine{Known: map[checkpoint.Position]struct{}{}}
		for _, k := range s.pg.quarantine {
			if k.Commit >= from && !k.gone {
				in.Known[checkpoint.Position{Commit: k.Commit, Ordinal: k.Ordinal}] = struct{}{}
			}
			if !k.open() {
				continue
			}
			if g := k.group(); !slices.ContainsFunc(in.Groups, func(o checkpoint.Group) bool {
				return o.Topic == g.Topic && o.All == g.All && bytes.Equal(o.Key, g.Key)
			}) {
				in.Groups = append(in.Groups, g)
			}
			if k.releasing {
				in.Releasing = append(in.Releasing, k.Quarantined)
			} else {
				in.Open = append(in.Open, checkpoint.Unpublished{
					ID: k.ID, Digest: k.Digest, Key: checkpoint.NameOf(k.Topic, k.Key), Remade: k.Row || k.Attempts > 1, At: checkpoint.Position{Commit: k.Commit, Ordinal: k.Ordinal},
				})
			}
		}
		read <- in
		return nil
	})
	if err != nil {
		return nil, err
	}
	return <-read, nil
}

// Waiting implements relay.QuarantineStore.
func (s *store) Waiting(ctx context.Context, id int64) (*checkpoint.Quarantined, error) {
	read := make(chan *checkpoint.Quarantined, 1)
	err := s.do(ctx, "read an event in quarantine", func() error {
		if k := s.pg.byID(id); k.open() {
			was := k.Quarantined
			read <- &was
			return nil
		}
		read <- nil
		return nil
	})
	if err != nil {
		return nil, err
	}
	return <-read, nil
}

// Changed implements relay.QuarantineStore: no operator decides here.
func (s *store) Changed(context.Context, int64) (*checkpoint.Quarantined, error) { return nil, nil }

// PayloadSum implements relay.QuarantineStore.
func (s *store) PayloadSum(context.Context, int64) ([]byte, error) { return nil, nil }

// Due implements relay.QuarantineStore.
func (s *store) Due(ctx context.Context) ([]checkpoint.Group, error) {
	read := make(chan []checkpoint.Group, 1)
	err := s.do(ctx, "look what is due", func() error {
		var due []checkpoint.Group
		for _, k := range s.pg.quarantine {
			if g := k.group(); k.open() && k.isDue() && !slices.ContainsFunc(due, func(o checkpoint.Group) bool {
				return o.Topic == g.Topic && o.All == g.All && bytes.Equal(o.Key, g.Key)
			}) {
				due = append(due, g)
			}
		}
		read <- due
		return nil
	})
	if err != nil {
		return nil, err
	}
	return <-read, nil
}

// HeldKeys implements relay.QuarantineStore.
func (s *store) HeldKeys(ctx context.Context, topic string) ([]checkpoint.Group, error) {
	read := make(chan []checkpoint.Group, 1)
	err := s.do(ctx, "look which keys are held", func() error {
		var keys []checkpoint.Group
		for _, k := range s.pg.quarantine {
			if g := k.group(); k.open() && !g.All && g.Topic == topic {
				keys = append(keys, g)
			}
		}
		read <- keys
		return nil
	})
	if err != nil {
		return nil, err
	}
	return <-read, nil
}

// released is what Release gives.
type released struct {
	list      []checkpoint.Quarantined
	all, held bool
}

// Release implements relay.QuarantineStore.
func (s *store) Release(ctx context.Context, groups []checkpoint.Group, limit int) ([]checkpoint.Quarantined, bool, error) {
	read := make(chan released, 1)
	wanted := func(k *kept) bool { return slices.ContainsFunc(groups, k.in) }
	err := s.do(ctx, "release", func() error {
		if err := s.mine(); err != nil {
			return err
		}
		if groups[0].All { // behindSQL
			for i, k := range s.pg.quarantine {
				if wanted(k) && slices.ContainsFunc(s.pg.quarantine[:i], func(o *kept) bool {
					return o.open() && o.State != checkpoint.StateTopic && o.Topic == k.Topic && bytes.Equal(o.Key, k.Key)
				}) {
					k.State, k.due = checkpoint.StateBehind, time.Time{}
				}
			}
		}
		r := released{all: true}
		for _, k := range s.pg.quarantine {
			k.releasing = false
		}
		for i, k := range s.pg.quarantine {
			switch {
			case !wanted(k):
			case !groups[0].All && slices.ContainsFunc(s.pg.quarantine[:i], func(o *kept) bool {
				return o.State == checkpoint.StateTopic && o.Topic == k.Topic && bytes.Equal(o.Key, k.Key)
			}):
				r.held = true // what waits for the topic is older
			case len(r.list) == limit:
				r.all = false
			default:
				k.releasing, k.Bytes = true, len(k.Value)
				r.list = append(r.list, k.Quarantined)
			}
		}
		if r.held = r.held && len(r.list) == 0; r.held {
			s.pg.putOff(groups)
		}
		if len(r.list) > 0 {
			s.changed("release %v", ids(r.list))
		}
		read <- r
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	r := <-read
	if r.held {
		return nil, false, checkpoint.ErrHeld
	}
	return r.list, r.all, nil
}

// putOff is laterSQL.
func (pg *postgres) putOff(groups []checkpoint.Group) {
	for _, k := range pg.quarantine {
		if slices.ContainsFunc(groups, k.in) && k.isDue() {
			k.due = time.Now().Add(5 * time.Second)
		}
	}
}

// Published implements relay.QuarantineStore.
func (s *store) Published(ctx context.Context, list []int64, _ string) error {
	return s.do(ctx, "published", func() error {
		if s.mine() != nil {
			return nil
		}
		for _, id := range list {
			if k := s.pg.byID(id); k.releasing && k.open() {
				k.gone = k.State == checkpoint.StateTopic && k.Commit > 0 && k.Commit < s.pg.tables.LSN && id != list[len(list)-1]
				k.State, k.releasing, k.due, k.Value = checkpoint.StatePublished, false, time.Time{}, nil
				s.changed("published %s", k.EventID)
			}
		}
		return nil
	})
}

// Found implements relay.QuarantineStore.
func (s *store) Found(ctx context.Context, list []int64) error {
	return s.do(ctx, "found", func() error {
		for _, id := range list {
			k := s.pg.byID(id)
			k.State, k.due, k.Value = checkpoint.StatePublished, time.Time{}, nil
			s.changed("found %s", k.EventID)
		}
		return nil
	})
}

// Unreleased implements relay.QuarantineStore.
func (s *store) Unreleased(ctx context.Context, list []int64, in time.Duration) error {
	return s.do(ctx, "unreleased", func() error {
		if s.mine() != nil {
			return nil
		}
		for _, id := range list {
			k := s.pg.byID(id)
			switch had := !k.due.IsZero(); {
			case !k.open() || !k.releasing:
			case in < 0:
				k.due = time.Time{}
			case had || id == list[0]:
				k.due = time.Now().Add(in)
			}
			k.releasing = false
			s.changed("not published %s", k.EventID)
		}
		return nil
	})
}

// NotTried implements relay.QuarantineStore.
func (s *store) NotTried(ctx context.Context, list []int64, head int64, why string) error {
	return s.do(ctx, "not tried", func() error {
		if s.mine() != nil {
			return nil
		}
		for _, id := range list {
			k := s.pg.byID(id)
			if k.releasing && k.open() {
				k.due = time.Time{}
				if k.State != checkpoint.StateBehind && k.Reason != sink.Unavailable {
					k.due = time.Now().Add(5 * time.Second)
				}
				if id == head {
					k.State, k.Reason = checkpoint.StateRefused, sink.Unavailable
				}
				s.changed("not tried %s: %s", k.EventID, why)
			}
			k.releasing = false
		}
		return nil
	})
}

// ofPartition says whether an event waits for a partition that takes nothing.
func (k *kept) ofPartition() bool {
	return k.State == checkpoint.StateRefused && k.Reason == sink.Unavailable && !k.releasing
}

// TryAgain implements relay.QuarantineStore.
func (s *store) TryAgain(ctx context.Context, topic string, most int) error {
	return s.do(ctx, "try again", func() error {
		for _, k := range s.pg.quarantine {
			if s.mine() == nil && k.Topic == topic && k.ofPartition() {
				k.due = time.Now()
				if most--; most == 0 {
					break
				}
			}
		}
		s.changed("try %s again", topic)
		return nil
	})
}

// Reorder implements relay.QuarantineStore. Only a relay that polls calls it, and the simulation has none.
func (s *store) Reorder(context.Context) error { panic("the simulation does not poll") }

// Orphans implements relay.QuarantineStore.
func (s *store) Orphans(ctx context.Context) error {
	return s.do(ctx, "orphans", func() error {
		if s.mine() != nil {
			return nil
		}
		for i, k := range s.pg.quarantine {
			k.releasing = false
			first := k.State == checkpoint.StateBehind && !slices.ContainsFunc(s.pg.quarantine[:i], func(o *kept) bool {
				return o.open() && o.State != checkpoint.StateTopic && o.Topic == k.Topic && bytes.Equal(o.Key, k.Key)
			})
			if first && k.due.IsZero() {
				k.due = time.Now()
			}
		}
		return nil
	})
}

// TopicsAfter implements relay.QuarantineStore. No schedule has that many.
func (s *store) TopicsAfter(context.Context, string) ([]string, error) { return nil, nil }

// Forget implements relay.QuarantineStore. No schedule takes that long.
func (s *store) Forget(context.Context) error { return nil }

// Quarantine implements relay.QuarantineStore.
func (s *store) Quarantine(ctx context.Context) (*checkpoint.QuarantineSummary, error) {
	read := make(chan *checkpoint.QuarantineSummary, 1)
	err := s.do(ctx, "look at the quarantine", func() error {
		q := &checkpoint.QuarantineSummary{}
		for _, k := range s.pg.quarantine {
			if !k.open() {
				continue
			}
			q.Events++
			q.Bytes += int64(len(k.Value))
			switch {
			case k.State == checkpoint.StateBehind:
				q.Behind++
			case k.State == checkpoint.StateTopic && !slices.Contains(q.Topics, k.Topic):
				q.Topics = append(q.Topics, k.Topic)
			case k.ofPartition() && !k.isDue() && !slices.Contains(q.Partly, k.Topic):
				q.Partly = append(q.Partly, k.Topic)
			}
		}
		read <- q
		return nil
	})
	if err != nil {
		return nil, err
	}
	return <-read, nil
}

// retry is the operator's "quarantine retry --all". It says how many events are left.
func (pg *postgres) retry() (left int) {
	pg.with(func() {
		for _, k := range pg.quarantine {
			if k.open() {
				left++
			}
			if (k.State == checkpoint.StateRefused || k.State == checkpoint.StateTopic) && !k.releasing {
				k.due = time.Now()
			}
		}
	})
	return left
}

// keeps says whether an event is in quarantine, where nothing can lose it. The mutex is
// held.
func (pg *postgres) keeps(id string) bool {
	return slices.ContainsFunc(pg.quarantine, func(k *kept) bool { return k.EventID == id && k.open() })
}
