package sim

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// This file has the statements that read operators' decisions in quarantine, and those that restore them.

const replacedHeader = "walpost-replaced"

// formKept says that an event was published in the form that an operator gave it.
func (k *kept) formKept() bool { return k.State == checkpoint.StatePublished && k.decided }

// otherForm says that a decided event is not what its row makes.
func (k *kept) otherForm() bool {
	return k.formKept() || k.State == checkpoint.StateDiscarded && slices.ContainsFunc(k.Headers, func(h checkpoint.Header) bool { return h.Name == replacedHeader })
}

// refusedItself says that Kafka has refused this very event.
func (k *kept) refusedItself() bool {
	return k.State == checkpoint.StateRefused && k.Reason != "" && k.Reason != sink.Unavailable
}

func hexSum(value []byte) []byte {
	sum := sha256.Sum256(value)
	return hex.AppendEncode(nil, sum[:])
}

// addDecisions adds them to what an instance reads before it streams.
func (d *database) addDecisions(in *checkpoint.InQuarantine) {
	in.Decided, in.FromTable = map[[16]byte]int64{}, map[[16]byte]bool{}
	in.Named, in.Discarded = map[checkpoint.KeyName]int64{}, map[checkpoint.EventName]int64{}
	for _, k := range d.quarantine {
		if !k.decided || k.open() {
			continue
		}
		if in.Decided[k.Digest] = 0; k.formKept() {
			in.Decided[k.Digest] = k.ID
		}
		if k.Commit == 0 {
			in.FromTable[k.Digest] = true
		}
		if k.otherForm() {
			in.Named[checkpoint.NameOf(k.Table, []byte(k.EventID))] = k.ID
		}
		if k.State == checkpoint.StateDiscarded {
			in.Discarded[checkpoint.EventName{Table: k.Table, ID: k.EventID}] = k.ID
		}
	}
}

// Changed is checkpoint.Store's.
func (s *store) Changed(ctx context.Context, id int64) (*checkpoint.Quarantined, error) {
	return query(ctx, s, "read a changed event", func() *checkpoint.Quarantined {
		if k := s.pg.byID(id); k.otherForm() {
			return new(k.read())
		}
		return nil
	})
}

// PayloadSum is checkpoint.Store's.
func (s *store) PayloadSum(ctx context.Context, id int64) ([]byte, error) {
	return query(ctx, s, "read a discarded event", func() []byte {
		if k := s.pg.byID(id); k.Value != nil {
			sum := sha256.Sum256(k.Value)
			return sum[:]
		}
		return nil
	})
}

// Payload is checkpoint.Store's.
func (s *store) Payload(ctx context.Context, id int64) ([]byte, error) {
	return query(ctx, s, "read a discarded event", func() []byte { return s.pg.byID(id).Value })
}

// ReplaceAgain is checkpoint.Store's.
func (s *store) ReplaceAgain(ctx context.Context, list []checkpoint.ReplacedBefore) ([]int64, error) {
	sameHeader := func(a, b checkpoint.Header) bool { return a.Name == b.Name && bytes.Equal(a.Value, b.Value) }
	return query(ctx, s, "replace again", func() (ids []int64) {
		for _, k := range s.pg.quarantine {
			at := slices.IndexFunc(list, func(r checkpoint.ReplacedBefore) bool {
				return r.EventID == k.EventID && (bytes.Equal(r.Was, hexSum(k.Value)) || slices.EqualFunc(r.Headers, k.Headers, sameHeader))
			})
			if at < 0 || !k.open() || k.releasing || slices.ContainsFunc(s.pg.quarantine, func(p *kept) bool {
				return p.State == checkpoint.StatePublished && p.EventID == k.EventID
			}) {
				continue
			}
			r := &list[at]
			k.Topic, k.Key, k.Value, k.Headers, k.decided = r.Topic, r.Key, r.Value, r.Headers, true
			ids = append(ids, k.ID)
			s.changed("%s replaced as in Kafka", k.EventID)
		}
		return ids
	})
}

// WithoutEntry is checkpoint.Store's.
func (s *store) WithoutEntry(ctx context.Context, ids [][]byte) ([][]byte, error) {
	return query(ctx, s, "look for replaced events", func() [][]byte {
		return slices.DeleteFunc(slices.Clone(ids), func(id []byte) bool {
			return slices.ContainsFunc(s.pg.quarantine, func(k *kept) bool { return k.EventID == string(id) })
		})
	})
}

// NoteReplaced is checkpoint.Store's.
func (s *store) NoteReplaced(ctx context.Context, q *checkpoint.Quarantined) error {
	k := newKept(*q)
	k.State, k.Reason, k.Refusal, k.decided = checkpoint.StatePublished, "", nil, true
	return s.guarded(ctx, "note a replaced event", func() {
		s.pg.insert(k)
		s.changed("%s was replaced, as Kafka shows", k.EventID)
	})
}

// NoteOvertaken is checkpoint.Store's. It asks only once about a key.
func (s *store) NoteOvertaken(ctx context.Context, list []checkpoint.Overtaken) (int64, error) {
	return query(ctx, s, "note overtaken events", func() int64 {
		if s.mine() != nil {
			return 0
		}
		var marked []*kept
		for _, o := range list {
			k := s.pg.byID(o.ID)
			switch {
			case !k.keyed() || k.decided:
			case !o.By.IsZero() && (k.State != checkpoint.StateRefused || k.Committed.IsZero() || !o.By.After(k.Committed)):
			case s.pg.ofKey(k, func(r *kept) bool { return r.refusedItself() && r.overtaken() }):
			case s.pg.ofKey(k, func(r *kept) bool { return r.refusedItself() && r.ID <= k.ID }):
				marked = append(marked, k)
			}
		}
		for _, k := range marked {
			k.State, k.Reason, k.RetryAt = checkpoint.StateRefused, checkpoint.NewerInKafka, time.Time{}
			s.changed("%s is overtaken", k.EventID)
		}
		return int64(len(marked))
	})
}
