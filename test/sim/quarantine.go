package sim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/sink"
)

// kept is a row of walpost.quarantine, with the rules of checkpoint's statements. Its slices are replaced, never changed.
type kept struct {
	checkpoint.Quarantined
	releasing bool
	decided   bool // by an operator
}

func newKept(q checkpoint.Quarantined) *kept {
	q.Key, q.Value, q.Headers = bytes.Clone(q.Key), bytes.Clone(q.Value), slices.Clone(q.Headers)
	for i := range q.Headers {
		q.Headers[i].Value = bytes.Clone(q.Headers[i].Value)
	}
	q.Since, q.Attempts = time.Now(), 1
	return &kept{Quarantined: q}
}

// read is the row as a query returns it.
func (k *kept) read() checkpoint.Quarantined {
	q := k.Quarantined
	q.Bytes, q.There, q.Again, q.Unplaced = len(q.Value), 0, false, false
	return q
}

func (k *kept) keyed() bool {
	return k.State == checkpoint.StateRefused || k.State == checkpoint.StateBehind
}

func (k *kept) open() bool      { return k.keyed() || k.State == checkpoint.StateTopic }
func (k *kept) overtaken() bool { return k.Reason == checkpoint.NewerInKafka }
func (k *kept) isDue() bool     { return !k.RetryAt.IsZero() && !k.RetryAt.After(time.Now()) }

func (k *kept) sameKey(o *kept) bool { return k.Topic == o.Topic && bytes.Equal(k.Key, o.Key) }

func (k *kept) position() checkpoint.Position {
	return checkpoint.Position{Commit: k.Commit, Ordinal: k.Ordinal}
}

// backoff grows with the attempts.
func (k *kept) backoff() time.Duration { return time.Duration(min(1<<(min(k.Attempts, 9)-1), 12)) }

// publish keeps the value only where an operator has changed it.
func (k *kept) publish() {
	k.State, k.RetryAt = checkpoint.StatePublished, time.Time{}
	if !k.decided {
		k.Value, k.Headers = nil, nil
	}
}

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

// byID finds an event. One that is not there has no state.
func (d *database) byID(id int64) *kept {
	if at := slices.IndexFunc(d.quarantine, func(k *kept) bool { return k.ID == id }); at >= 0 {
		return d.quarantine[at]
	}
	return &kept{}
}

// ofKey reports whether some event with the key of k is as wanted.
func (d *database) ofKey(k *kept, wanted func(*kept) bool) bool {
	return slices.ContainsFunc(d.quarantine, func(o *kept) bool { return wanted(o) && o.sameKey(k) })
}

func (d *database) conflicts(k *kept) bool {
	return slices.ContainsFunc(d.quarantine, func(o *kept) bool { return o.position() == k.position() && o.Digest == k.Digest })
}

// insert gives an event the next ID, unless it is there already.
func (d *database) insert(k *kept) {
	if d.lastID++; !d.conflicts(k) {
		k.ID, k.Number = d.lastID, cmp.Or(k.Number, d.lastID)
		d.quarantine = append(d.quarantine, k)
	}
}

func (d *database) remove(unwanted func(*kept) bool) (some bool) {
	n := len(d.quarantine)
	d.quarantine = slices.DeleteFunc(d.quarantine, unwanted)
	return len(d.quarantine) < n
}

// forgetPositions takes the positions of another database cluster away.
func (d *database) forgetPositions(systemID string) {
	if was := d.checkpoint.SystemID; was == "" || was == systemID {
		return
	}
	for _, k := range d.quarantine {
		if k.Commit > 0 {
			k.Commit, k.Ordinal = 0, uint32(k.ID)
		}
	}
}

// checkWritten is Store.detectLostWrites of package checkpoint.
func (s *store) checkWritten() {
	s.wentBack = s.wentBack || s.kept != [16]byte{} && !slices.ContainsFunc(s.pg.quarantine, func(k *kept) bool { return k.Digest == s.kept }) ||
		s.published > 0 && s.pg.byID(s.published).State != checkpoint.StatePublished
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

// Keep implements quarantine.Store.
func (s *store) Keep(ctx context.Context, list []checkpoint.Quarantined) error {
	var fresh, again []*kept
	for _, q := range list {
		if q.ID == 0 {
			fresh = append(fresh, newKept(q))
		} else {
			again = append(again, newKept(q))
		}
	}
	names := ids(list)
	if len(again) > 0 {
		s.pg.with(func() {
			for _, q := range again {
				s.keptAgain = append(s.keptAgain, q.ID)
			}
		})
		err := s.guarded(ctx, "keep", func() {
			s.pg.keepAgain(again)
			s.changed("keep again %v", names)
		})
		if err != nil {
			return err
		}
	}
	if len(fresh) == 0 {
		return nil
	}
	err := s.guarded(ctx, "keep", func() {
		if s.keptIn != s.pg.life {
			s.checkWritten()
		}
		s.keep(fresh)
		s.pg.keptForgotten(fresh)
		s.changed("keep %v", names)
	})
	if err == nil {
		s.pg.with(func() { s.kept, s.keptIn = fresh[len(fresh)-1].Digest, s.life })
	}
	return err
}

// keep is mergeEvents, after unplace and deletePublishedDuplicates.
func (s *store) keep(fresh []*kept) {
	d := &s.pg.database
	for _, q := range fresh {
		if q.Unplaced && q.Commit > 0 {
			q.Commit, q.Ordinal = 0, 1<<31|(uint32(q.Commit)+q.Ordinal)
		}
	}
	if slices.ContainsFunc(fresh, func(q *kept) bool { return q.Commit == 0 }) && d.remove(func(k *kept) bool {
		return k.Commit == 0 && k.State == checkpoint.StatePublished && !k.decided && slices.ContainsFunc(fresh, func(q *kept) bool { return q.Digest == k.Digest })
	}) {
		s.published = 0
	}
	// Rows that are there get a new ID, after the given event that they have to follow.
	among := slices.ContainsFunc(fresh, func(q *kept) bool { return q.There != 0 || q.Again })
	after, there := map[*kept]*kept{}, map[*kept]bool{}
	for _, q := range fresh {
		switch k := d.byID(q.There); {
		case !among:
		case q.There == 0 && q.Commit > 0:
			for _, k := range d.quarantine {
				if k.open() && !k.releasing && k.sameKey(q) && k.position().Compare(q.position()) > 0 {
					after[k] = q
				}
			}
		case k.ID == 0:
		case q.Commit == 0 && k.open() && !k.releasing:
			after[k], there[q] = q, true
		case q.Commit == 0:
			there[q] = k.State == checkpoint.StateDiscarded
		case k.Commit == 0 && !d.conflicts(q):
			if k.Time.Equal(k.Committed) {
				k.Time = q.Committed
			}
			k.Commit, k.Ordinal, k.Committed, there[q] = q.Commit, q.Ordinal, q.Committed, true
		}
	}
	before := slices.Clone(d.quarantine)
	d.remove(func(k *kept) bool { return after[k] != nil })
	for _, q := range fresh {
		if !there[q] {
			d.insert(q)
		}
		for _, k := range before {
			if after[k] == q {
				d.insert(k)
			}
		}
	}
}

func (d *database) keepAgain(list []*kept) {
	for _, q := range list {
		k := d.byID(q.ID)
		marked := k.releasing
		if k.releasing = false; marked && k.open() {
			k.State, k.Reason, k.Refusal, k.Topic, k.Partition, k.Key, k.RetryAt = q.State, q.Reason, q.Refusal, q.Topic, q.Partition, q.Key, q.RetryAt
			k.Attempts++
		}
	}
}

// groups are those of the open events that are as wanted.
func (d *database) groups(wanted func(*kept) bool) (list []checkpoint.Group) {
	for _, k := range d.quarantine {
		if k.open() && wanted(k) && !slices.ContainsFunc(list, k.in) {
			list = append(list, k.group())
		}
	}
	return list
}

// InQuarantine implements quarantine.Store.
func (s *store) InQuarantine(ctx context.Context, from pglogrepl.LSN) (*checkpoint.InQuarantine, error) {
	return query(ctx, s, "read the quarantine", func() *checkpoint.InQuarantine {
		in := &checkpoint.InQuarantine{Known: map[checkpoint.Position]struct{}{}, Committed: map[checkpoint.Position][]time.Time{}, Groups: s.pg.groups((*kept).open)}
		s.pg.addDecisions(in)
		in.Empty = true
		for _, k := range s.pg.quarantine {
			in.Empty = in.Empty && !k.open() && !k.releasing
			if k.Commit >= from && k.Commit > 0 {
				in.Known[k.position()] = struct{}{}
				in.Committed[k.position()] = append(in.Committed[k.position()], k.Committed)
			}
			switch {
			case !k.open():
			case k.releasing:
				in.Releasing = append(in.Releasing, k.read())
			default:
				o := k.Unpublished()
				o.Remade = k.decided || k.Attempts > 1
				in.Open = append(in.Open, o)
			}
		}
		return in
	})
}

// Waiting implements quarantine.Store.
func (s *store) Waiting(ctx context.Context, id int64) (*checkpoint.Quarantined, error) {
	return query(ctx, s, "read an event in quarantine", func() *checkpoint.Quarantined {
		if k := s.pg.byID(id); k.open() {
			return new(k.read())
		}
		return nil
	})
}

// Due implements quarantine.Store.
func (s *store) Due(ctx context.Context) ([]checkpoint.Group, error) {
	return query(ctx, s, "look what is due", func() []checkpoint.Group { return s.pg.groups((*kept).isDue) })
}

// HeldKeys implements quarantine.Store.
func (s *store) HeldKeys(ctx context.Context, topic string) ([]checkpoint.Group, error) {
	return query(ctx, s, "look which keys are held", func() []checkpoint.Group {
		return s.pg.groups(func(k *kept) bool { return k.keyed() && k.Topic == topic })
	})
}

// released is what Release gives.
type released struct {
	list      []checkpoint.Quarantined
	all, held bool
}

// Release implements quarantine.Store.
func (s *store) Release(ctx context.Context, groups []checkpoint.Group, limit int) ([]checkpoint.Quarantined, bool, error) {
	read := make(chan released, 1)
	wanted := func(k *kept) bool { return slices.ContainsFunc(groups, k.in) }
	err := s.do(ctx, "release", func() error {
		s.keptAgain = nil
		if err := s.mine(); err != nil {
			return err
		}
		if groups[0].All { // blockBehindRefused
			passed := 0
			for i, k := range s.pg.quarantine {
				if !wanted(k) || passed == limit {
					continue
				}
				if passed++; slices.ContainsFunc(s.pg.quarantine[:i], func(o *kept) bool {
					return o.open() && o.State != checkpoint.StateTopic && o.Topic == k.Topic && bytes.Equal(o.Key, k.Key)
				}) {
					k.State, k.RetryAt = checkpoint.StateBehind, time.Time{}
					passed-- // another takes its place
				}
			}
		}
		r := released{all: true}
		for _, k := range s.pg.quarantine {
			k.releasing = false
		}
		s.released = true
		s.pg.checkpoint.exactLSN = 0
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
				k.releasing = true
				r.list = append(r.list, k.read())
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

// putOff is postponeKeys.
func (pg *postgres) putOff(groups []checkpoint.Group) {
	for _, k := range pg.quarantine {
		if slices.ContainsFunc(groups, k.in) && k.isDue() {
			k.RetryAt = time.Now().Add(5 * time.Second)
		}
	}
}

// Published implements quarantine.Store.
func (s *store) Published(ctx context.Context, list []int64, _ string) error {
	return s.do(ctx, "published", func() error {
		if s.mine() != nil {
			return nil
		}
		for _, id := range list {
			if k := s.pg.byID(id); k.open() && !k.releasing && !slices.Contains(s.keptAgain, id) {
				return checkpoint.ErrWentBack
			}
		}
		var newest int64
		for _, id := range list {
			k := s.pg.byID(id)
			if k.releasing && k.open() {
				s.changed("published %s", k.EventID)
				if k.State == checkpoint.StateTopic && !k.decided && k.Commit > 0 && k.Commit < s.pg.checkpoint.LSN && id < slices.Max(list) {
					s.pg.remove(func(o *kept) bool { return o == k })
					continue
				}
				k.publish()
			}
			if k.releasing = false; k.State == checkpoint.StatePublished {
				newest = max(newest, id)
			}
		}
		s.published = cmp.Or(newest, s.published)
		return nil
	})
}

// Found implements quarantine.Store.
func (s *store) Found(ctx context.Context, list []int64) error {
	return s.do(ctx, "found", func() error {
		for _, id := range list {
			if k := s.pg.byID(id); k.open() {
				k.publish()
				s.changed("found %s", k.EventID)
			}
		}
		return nil
	})
}

// Unreleased implements quarantine.Store.
func (s *store) Unreleased(ctx context.Context, list []int64, in time.Duration) error {
	return s.do(ctx, "unreleased", func() error {
		if s.mine() != nil {
			return nil
		}
		for _, id := range list {
			k := s.pg.byID(id)
			switch {
			case !k.open() || !k.releasing:
			case in < 0:
				k.RetryAt = time.Time{}
			case !k.RetryAt.IsZero() || id == slices.Min(list):
				if k.RetryAt = time.Now().Add(in * k.backoff()); in > 0 {
					k.Attempts++
				}
			}
			k.releasing = false
			s.changed("not published %s", k.EventID)
		}
		return nil
	})
}

// NotTried implements quarantine.Store.
func (s *store) NotTried(ctx context.Context, list []int64, head int64, why *stored.Failure) error {
	return s.do(ctx, "not tried", func() error {
		if s.mine() != nil {
			return nil
		}
		for _, id := range list {
			k := s.pg.byID(id)
			if k.releasing && k.open() {
				k.RetryAt = time.Time{}
				if k.State != checkpoint.StateBehind && k.Reason != sink.Unavailable {
					k.RetryAt = time.Now().Add(5 * time.Second * k.backoff())
				}
				if k.Attempts++; id == head {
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

// TryAgain implements quarantine.Store.
func (s *store) TryAgain(ctx context.Context, topic string, most int) error {
	return s.do(ctx, "try again", func() error {
		for _, k := range s.pg.quarantine {
			if s.mine() == nil && k.Topic == topic && k.ofPartition() {
				k.RetryAt = time.Now()
				if most--; most == 0 {
					break
				}
			}
		}
		s.changed("try %s again", topic)
		return nil
	})
}

// SetTopicReason implements quarantine.Store.
func (s *store) SetTopicReason(ctx context.Context, topic, reason string, refusal *stored.Failure) error {
	return s.do(ctx, "set reason", func() error {
		if err := s.mine(); err != nil {
			return err
		}
		for _, k := range s.pg.quarantine {
			if k.Topic == topic && k.State == checkpoint.StateTopic {
				k.Reason, k.Refusal = reason, refusal
			}
		}
		s.changed("%s waits for %s", topic, reason)
		return nil
	})
}

// Reorder implements quarantine.Store. An event without a position stays after the newest one that was before it.
func (s *store) Reorder(ctx context.Context) error {
	return s.guarded(ctx, "reorder", func() {
		keys, newest, places := map[[2]string][]*kept{}, map[[2]string]checkpoint.Position{}, map[*kept]checkpoint.Position{}
		for _, k := range s.pg.quarantine {
			if k.Topic == "" || !k.open() || k.releasing {
				continue
			}
			key := [2]string{k.Topic, string(k.Key)}
			if places[k] = k.position(); k.Commit == 0 {
				places[k] = newest[key]
			} else if places[k].Compare(newest[key]) > 0 {
				newest[key] = places[k]
			}
			keys[key] = append(keys[key], k)
		}
		for _, byID := range keys {
			var oldest checkpoint.Position // of the later entries
			for _, k := range slices.Backward(byID) {
				switch isOlder := oldest.Commit == 0 || places[k].Compare(oldest) < 0; {
				case k.Commit > 0 && isOlder:
					oldest = places[k]
				case k.Commit == 0 && !isOlder:
					places[k] = oldest
				}
			}
			moved := false
			for n, k := range slices.SortedStableFunc(slices.Values(byID), func(a, b *kept) int { return places[a].Compare(places[b]) }) {
				if moved = moved || k != byID[n]; moved {
					s.pg.remove(func(o *kept) bool { return o == k })
					s.pg.insert(k)
				}
			}
		}
	})
}

// Orphans implements quarantine.Store.
func (s *store) Orphans(ctx context.Context) error {
	return s.do(ctx, "orphans", func() error {
		if s.mine() == nil {
			for _, k := range s.pg.quarantine {
				k.releasing = false
			}
		}
		s.pg.wakeOrphans()
		return nil
	})
}

// wakeOrphans is scheduleUnblocked: an event that is blocked by nothing becomes due.
func (d *database) wakeOrphans() {
	seen := map[[2]string]bool{}
	for _, k := range d.quarantine {
		if key := [2]string{k.Topic, string(k.Key)}; k.keyed() && !seen[key] {
			if seen[key] = true; k.State == checkpoint.StateBehind && (k.RetryAt.IsZero() || k.RetryAt.After(time.Now())) {
				k.RetryAt = time.Now()
			}
		}
	}
}

// TopicsAfter implements quarantine.Store. No schedule has that many.
func (s *store) TopicsAfter(context.Context, string) ([]string, error) { return nil, nil }

// Forget implements quarantine.Store. No schedule takes that long.
func (s *store) Forget(context.Context) error { return nil }

// Quarantine implements quarantine.Store.
func (s *store) Quarantine(ctx context.Context) (*checkpoint.QuarantineSummary, error) {
	return query(ctx, s, "look at the quarantine", func() *checkpoint.QuarantineSummary {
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
		return q
	})
}

// keeps says whether an event is in quarantine, where nothing can lose it. The mutex is
// held.
func (pg *postgres) keeps(id string) bool {
	return slices.ContainsFunc(pg.quarantine, func(k *kept) bool { return k.EventID == id && k.open() })
}
