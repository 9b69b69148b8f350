package sim

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
)

// store is relay.Store for one instance, with the rules of checkpoint.Store.
// A call whose answer does not arrive may have been done
// all the same, and one that is stuck in the network is done late.
type store struct {
	pg    *postgres
	who   *instance
	epoch int64 // of our claim; guarded by the server
}

func copyOfCheckpoint(c *checkpoint.Checkpoint) *checkpoint.Checkpoint {
	if c == nil {
		return nil
	}
	d := *c
	d.Offsets, d.Producers = maps.Clone(c.Offsets), slices.Clone(c.Producers)
	return &d
}

// do sends a statement to the server and waits for its answer.
func (s *store) do(ctx context.Context, doing string, statement func() error) error {
	if s.who.postgres.dead.Load() {
		return net.ErrClosed
	}
	if s.who.world.trapped(s.who, doing, before) {
		return net.ErrClosed
	}
	done := make(chan error, 1)
	s.who.world.spawn(func() {
		background := context.Background()
		if err := s.who.postgres.reach(background); err != nil {
			done <- err
			return
		}
		time.Sleep(latency)
		s.pg.mu.Lock()
		err := s.refused()
		switch {
		case err != nil:
		case s.pg.noTables:
			err = fmt.Errorf("%s: %w", doing, checkpoint.ErrNoStore)
		default:
			err = statement()
			s.pg.notify()
		}
		s.pg.mu.Unlock()
		s.who.world.trapped(s.who, doing, carriedOut)
		time.Sleep(latency)
		if lost := s.who.postgres.reach(background); lost != nil {
			err = lost
		}
		s.pg.mu.Lock()
		if gone := s.refused(); gone != nil && err == nil {
			err = gone
		}
		s.pg.mu.Unlock()
		done <- err
	})
	select {
	case err := <-done:
		if err == nil && s.who.world.trapped(s.who, doing, answered) {
			return net.ErrClosed
		}
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *store) refused() error {
	if s.pg.down > 0 || s.who.isDead() {
		return &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	return nil
}

// Load is checkpoint.Store's.
func (s *store) Load(ctx context.Context) (*checkpoint.Checkpoint, error) {
	read := make(chan *checkpoint.Checkpoint, 1)
	err := s.do(ctx, "load checkpoint", func() error {
		read <- copyOfCheckpoint(s.pg.tables)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return <-read, nil
}

// Usable is checkpoint.Store's.
func (s *store) Usable(ctx context.Context) error {
	return s.do(ctx, "look at the tables", func() error { return nil })
}

// Claim is checkpoint.Store's.
func (s *store) Claim(ctx context.Context, of checkpoint.Checkpoint, owner string) (*checkpoint.Checkpoint, error) {
	read := make(chan *checkpoint.Checkpoint, 1)
	var epoch int64 // a claim whose answer does not arrive is not known to be ours
	err := s.do(ctx, "claim checkpoint", func() error {
		if s.pg.tables == nil {
			s.pg.tables = &checkpoint.Checkpoint{
				SystemID: of.SystemID, Timeline: of.Timeline, KafkaCluster: of.KafkaCluster, Offsets: map[checkpoint.Partition]int64{},
			}
		}
		s.pg.tables.Owner, s.pg.tables.Ahead = s.who.name, of.Ahead
		s.pg.epoch++
		epoch = s.pg.epoch
		s.pg.tables.Epoch = epoch
		s.pg.end += 104
		s.pg.world.log("postgres", "checkpoint claimed by %s as %d", s.who.name, epoch)
		read <- copyOfCheckpoint(s.pg.tables)
		return nil
	})
	if err != nil {
		return nil, err
	}
	s.pg.with(func() { s.epoch = epoch })
	return <-read, nil
}

// Save is checkpoint.Store's: nothing goes back, unless fresh forgets it.
func (s *store) Save(ctx context.Context, c checkpoint.Checkpoint, fresh bool) error {
	kept := copyOfCheckpoint(&c)
	return s.do(ctx, "save checkpoint", func() error { return s.save(kept, fresh) })
}

func (s *store) save(c *checkpoint.Checkpoint, fresh bool) error {
	if s.pg.tables == nil || s.epoch != s.pg.epoch {
		s.pg.world.log("postgres", "checkpoint of %s refused: claim %d after %d", s.who.name, s.pg.epoch, s.epoch)
		return fmt.Errorf("save checkpoint: %w", checkpoint.ErrTakenOver)
	}
	s.pg.check("checkpoint", s.who, c.LSN)
	old := s.pg.tables
	if fresh {
		old = &checkpoint.Checkpoint{Offsets: map[checkpoint.Partition]int64{}}
	}
	next := copyOfCheckpoint(old)
	next.SystemID, next.Timeline, next.KafkaCluster, next.Owner = c.SystemID, c.Timeline, c.KafkaCluster, s.pg.tables.Owner
	next.LSN, next.Producers, next.Ahead = max(old.LSN, c.LSN), c.Producers, c.Ahead
	next.SavedAt = time.Now()
	for p, offset := range c.Offsets {
		if old, known := next.Offsets[p]; !known || offset > old {
			next.Offsets[p] = offset
		}
		s.pg.world.log("postgres", "checkpoint of %s: %v %s/%d at %d", s.who.name, c.LSN, p.Topic, p.Number, offset)
	}
	for _, p := range c.Foreign {
		delete(next.Offsets, p)
	}
	s.pg.tables = next
	s.pg.end += 200 // its own WAL
	return nil
}

// NoteGap is checkpoint.Store's. Nothing that these schedules do makes a gap.
func (s *store) NoteGap(_ context.Context, g checkpoint.Gap) error {
	s.pg.world.fail("I9", "%s sees a gap that is none: %+v", s.who.name, g)
	return nil
}

// Gaps is checkpoint.Store's.
func (s *store) Gaps(ctx context.Context) ([]checkpoint.Gap, error) {
	return nil, s.do(ctx, "read the gaps", func() error { return nil })
}

// Refilled and RefillFailed are checkpoint.Store's; there is nothing to refill here.
func (s *store) Refilled(context.Context, []checkpoint.Gap, string) error     { return nil }
func (s *store) Refilling(context.Context, int64) error                       { return nil }
func (s *store) Maintenance(context.Context) (*checkpoint.Maintenance, error) { return nil, nil }
func (s *store) RequestAutoRefill(context.Context) error                      { return nil }
func (s *store) LeftOut(context.Context, uint32, uint32, int) (bool, error)   { return false, nil }
func (s *store) Unpublished(context.Context, pglogrepl.LSN) ([]checkpoint.Gap, error) {
	return nil, nil
}
func (s *store) Forgotten(context.Context, []checkpoint.Gap) ([]checkpoint.Gap, error) {
	return nil, nil
}
func (s *store) Hidden(context.Context) (h checkpoint.Hidden, _ error)                 { return h, nil }
func (s *store) Deleted(context.Context, []uint32) (d checkpoint.Deletions, err error) { return d, nil }
func (s *store) GonePartitions(context.Context, []uint32) ([]checkpoint.GonePartition, error) {
	return nil, nil
}
func (s *store) OtherSlots(context.Context, string) ([]checkpoint.OtherSlot, error) { return nil, nil }
func (s *store) KeepDeleted(context.Context, checkpoint.Deletions) error            { return nil }
func (s *store) RefillFailed(context.Context, []checkpoint.Gap, string) error       { return nil }

// WrittenUpTo is checkpoint.Store's.
func (s *store) WrittenUpTo(ctx context.Context) (lsn pglogrepl.LSN, err error) {
	read := make(chan pglogrepl.LSN, 1)
	if err := s.do(ctx, "look where the WAL ends", func() error { read <- s.pg.end; return nil }); err != nil {
		return 0, err
	}
	return <-read, nil
}

// StandbysNeed is checkpoint.Store's, of a server that waits for its standbys.
func (s *store) StandbysNeed(ctx context.Context) (pglogrepl.LSN, error) { return s.WrittenUpTo(ctx) }

// CompareTo, NoteKafkaOnly and KafkaOnly are checkpoint.Store's; no database is set back here, and no operator advances a slot.
func (s *store) WaitedInVain(context.Context, []string) error                         { return nil }
func (s *store) CompareTo(context.Context, pglogrepl.LSN) error                       { return nil }
func (s *store) NoteAdvanced(context.Context, *checkpoint.Gap) error                  { return nil }
func (s *store) NoteKafkaOnly(context.Context, []checkpoint.KafkaOnly) error          { return nil }
func (s *store) KafkaOnly(context.Context) (k checkpoint.KafkaOnlySummary, err error) { return k, nil }

// Close is checkpoint.Store's.
func (s *store) Close(context.Context) {}
