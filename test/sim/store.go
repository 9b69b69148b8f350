package sim

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
)

// store is one instance's checkpoint.Store; TestStoreContract keeps the two alike.
// A call whose answer does not arrive may have been done
// all the same, and one that is stuck in the network is done late.
type store struct {
	pg  *postgres
	who *instance

	// Guarded by the server.
	life      int   // of the server that it is connected to
	epoch     int64 // of our claim; -1: the database has forgotten it
	claimedOn int   // the server's run at that time
	checkedIn int   // the life in which the claim was checked last
	// The last that it wrote to the quarantine. A database that lacks it was restored.
	kept      [16]byte
	published int64
	keptIn    int  // the server's life at that time
	wentBack  bool // see checkWritten
	keptAgain []int64
	released  bool // a release has begun since the last save
}

// connect gives an instance another connection.
func (pg *postgres) connect(who *instance) *store {
	pg.mu.Lock()
	defer pg.mu.Unlock()
	return &store{pg: pg, who: who, life: pg.life}
}

// do sends a statement to the server and waits for its answer.
func (s *store) do(ctx context.Context, doing string, statement func() error) error {
	if s.who.postgres.dead.Load() {
		return net.ErrClosed
	}
	if s.who.world.trapped(s.who, doing, before) {
		return net.ErrClosed
	}
	s.pg.mu.Lock()
	life := s.life
	s.life = s.pg.life
	s.pg.mu.Unlock()
	travel := func() error {
		time.Sleep(latency)
		return s.who.postgres.reach(context.Background())
	}
	done := make(chan error, 1)
	s.who.world.spawn(func() {
		if err := travel(); err != nil {
			done <- err
			return
		}
		s.pg.mu.Lock()
		err := s.pg.unreachable(s.who, life)
		switch {
		case err != nil:
		case s.pg.noTables:
			err = fmt.Errorf("%s: %w", doing, checkpoint.ErrNoStore)
		default:
			s.checkClaim()
			err = statement()
			s.pg.notify()
		}
		s.pg.mu.Unlock()
		s.who.world.trapped(s.who, doing, carriedOut)
		lost := travel()
		s.pg.mu.Lock()
		err = cmp.Or(lost, err, s.pg.unreachable(s.who, life))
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

// query is do for a statement with a result.
func query[T any](ctx context.Context, s *store, doing string, statement func() T) (result T, err error) {
	read := make(chan T, 1)
	if err := s.do(ctx, doing, func() error { read <- statement(); return nil }); err != nil {
		return result, err
	}
	return <-read, nil
}

// guarded is do for a statement that only the owner of the checkpoint may run.
func (s *store) guarded(ctx context.Context, doing string, statement func()) error {
	return s.do(ctx, doing, func() error {
		err := s.mine()
		if err == nil {
			statement()
		}
		return err
	})
}

// checkClaim is what checkpoint.Store does on a new connection.
func (s *store) checkClaim() {
	if c := s.pg.checkpoint; s.checkedIn != s.pg.life && c != nil && (c.Epoch < s.epoch || c.Epoch == s.epoch && c.Owner != s.who.name) {
		s.epoch = -1
	}
	s.checkedIn = s.pg.life
}

// mine fails for a store that has a successor.
func (s *store) mine() error {
	switch c := s.pg.checkpoint; {
	case c == nil:
		return checkpoint.ErrGone
	case s.epoch == 0 || c.Epoch != s.epoch:
		s.pg.world.log("postgres", "write of %s refused: claim %d after %d", s.who.name, c.Epoch, s.epoch)
		return checkpoint.ErrTakenOver
	}
	return nil
}

// load is the checkpoint as checkpoint.Store reads it.
func (d *database) load() *checkpoint.Checkpoint {
	row := d.checkpoint
	if row == nil {
		return nil
	}
	c := row.Checkpoint
	c.Producers, c.Tables, c.InVain = slices.Clone(c.Producers), slices.Clone(c.Tables), slices.Clone(c.InVain)
	c.PublishedBefore, c.Gaps, c.TopicIDs = formatXID(row.publishedBefore), d.openGaps(), d.topicIDs(c.KafkaCluster)
	c.Unpublished = new(time.Since(row.updatedAt))
	if c.LSN == 0 {
		c.Began = row.nextLSN
	}
	if c.Advanced = nil; row.Advanced != nil && c.Original {
		c.Advanced = new(*row.Advanced)
	}
	c.Offsets, c.Older = map[checkpoint.Partition]int64{}, map[checkpoint.Partition]int64{}
	for p, o := range row.offsets {
		c.Offsets[p], c.Older[p] = o.log, o.older
		if o.writeFor > 0 && o.writeFor == o.log {
			if c.Writes == nil {
				c.Writes = map[checkpoint.Partition]checkpoint.Write{}
			}
			c.Writes[p] = o.write
		}
	}
	c.Exact = row.exactLSN > 0 && row.exactLSN == row.LSN
	return &c
}

// Load is checkpoint.Store's.
func (s *store) Load(ctx context.Context) (*checkpoint.Checkpoint, error) {
	return query(ctx, s, "load checkpoint", func() *checkpoint.Checkpoint {
		c := s.pg.load()
		if c != nil {
			s.checkWritten()
			c.WentBack = s.wentBack
		}
		return c
	})
}

// Usable is checkpoint.Store's.
func (s *store) Usable(ctx context.Context) error {
	return s.do(ctx, "look at the tables", func() error { return nil })
}

// row returns the checkpoint's row, and inserts it if there is none.
func (d *database) row() *checkpointRow {
	if d.checkpoint == nil {
		d.checkpoint = &checkpointRow{offsets: map[checkpoint.Partition]offsetRow{}, updatedAt: time.Now()}
	}
	return d.checkpoint
}

// ClaimAfter is checkpoint.Store's.
func (s *store) ClaimAfter(ctx context.Context, epoch int64, of checkpoint.Checkpoint, owner string) (*checkpoint.Checkpoint, error) {
	var run int
	c, err := query(ctx, s, "claim checkpoint", func() *checkpoint.Checkpoint {
		run = s.pg.runs
		if c := s.pg.checkpoint; c != nil && epoch != checkpoint.AnyEpoch && c.Epoch != epoch {
			return nil
		}
		c := s.pg.row()
		s.pg.forgetPositions(of.SystemID)
		c.SystemID, c.Timeline, c.KafkaCluster = cmp.Or(c.SystemID, of.SystemID), cmp.Or(c.Timeline, of.Timeline), cmp.Or(c.KafkaCluster, of.KafkaCluster)
		c.Owner, c.Ahead = owner, of.Ahead
		c.Epoch++
		if c.countedIn == "" && !s.pg.knowsSlot() {
			c.countedIn = s.pg.countedIn()
		}
		s.pg.end += 104
		s.pg.world.log("postgres", "checkpoint claimed by %s as %d", owner, c.Epoch)
		return s.pg.load()
	})
	if err == nil && c == nil {
		return nil, checkpoint.ErrTakenOver
	}
	if err == nil { // a claim whose answer does not arrive is not known to be ours
		s.pg.with(func() { s.epoch, s.claimedOn, s.kept, s.published, s.wentBack = c.Epoch, run, [16]byte{}, 0, false })
	}
	return c, err
}

// Save is checkpoint.Store's: nothing goes back, unless fresh forgets it.
func (s *store) Save(ctx context.Context, c checkpoint.Checkpoint, fresh bool) error {
	c.Offsets, c.Foreign, c.Producers = maps.Clone(c.Offsets), slices.Clone(c.Foreign), slices.Clone(c.Producers)
	return s.guarded(ctx, "save checkpoint", func() {
		pg := s.pg
		if s.keptIn != pg.life {
			s.checkWritten()
		}
		if s.wentBack && s.claimedOn != pg.runs {
			c.Exact = c.Exact && c.LSN == 0
			c.LSN = 0
		}
		c.Exact = c.Exact && !s.released
		s.released = false
		if c.Timeline == pg.timeline && (c.LSN <= pg.end || pg.cursor != nil) { // the next relay distrusts any other position
			pg.check("checkpoint", s.who, c.LSN)
		}
		pg.world.log("postgres", "checkpoint of %s: %v fresh=%v exact=%v %v", s.who.name, c.LSN, fresh, c.Exact, c.Offsets)
		pg.saveExact(&c)
		pg.savePosition(&c, fresh && !c.OnlyKafkaChanged)
		pg.checkpoint.saveOffsets(&c, fresh)
		if pg.world.plan.Backlog != nil {
			pg.checkOffsets()
		}
		pg.checkExactOffsets()
		pg.checkpoint.shift(pg.end)
		pg.end += 200 // its own WAL
	})
}

func (pg *postgres) savePosition(c *checkpoint.Checkpoint, fresh bool) {
	row := pg.checkpoint
	reached := row.nextLSN <= c.LSN && c.Timeline == pg.timeline
	switch {
	case fresh:
		row.LSN, row.publishedBefore = 0, 0
	case reached && row.nextLSN > 0:
		row.publishedBefore = row.nextBefore
	}
	if fresh || reached || row.nextLSN == 0 && c.Timeline == pg.timeline {
		row.nextBefore, row.nextLSN = pg.end, pg.end
	}
	if pg.cursor != nil { // fromCursor
		row.publishedBefore, row.nextLSN = pg.passed(), 0
	}
	row.SystemID, row.Timeline, row.KafkaCluster, row.LSN = c.SystemID, c.Timeline, c.KafkaCluster, max(row.LSN, c.LSN)
	row.Producers, row.Publication, row.Ahead, row.SavedAt, row.Original = c.Producers, c.Publication, c.Ahead, time.Now(), true
	row.InFlightBytes = c.InFlightBytes
	if len(c.Producers) == 0 {
		row.InFlightBytes = 0
	}
	if c.Tables != nil {
		row.Tables = slices.Clone(c.Tables)
	}
	if len(c.LastTransactions) > 0 || fresh { // there is one table
		row.recent = maps.Clone(c.LastTransactions)
	}
	if c.Unpublished != nil {
		row.updatedAt = time.Now().Add(-*c.Unpublished)
	}
}

func (row *checkpointRow) saveOffsets(c *checkpoint.Checkpoint, fresh bool) {
	maps.DeleteFunc(row.offsets, func(p checkpoint.Partition, _ offsetRow) bool {
		_, given := c.Offsets[p]
		return fresh && !given || slices.Contains(c.Foreign, p)
	})
	for p, at := range c.Offsets {
		o, known := row.offsets[p]
		if !known {
			o = offsetRow{log: at, older: at, newer: at, first: at}
		}
		if fresh || at > o.log {
			o.log = at
		}
		if !known || o.log == at && at != row.offsets[p].log || fresh {
			o.writeFor = 0
			if write, given := c.Writes[p]; given {
				o.write = write
				o.writeFor = at
			}
		}
		row.offsets[p] = o
	}
}

// shift keeps older offsets, from which a backfill looks for what Kafka has.
func (row *checkpointRow) shift(xid pglogrepl.LSN) {
	if row.newerBefore > row.publishedBefore || time.Since(row.shiftedAt) <= time.Minute {
		return
	}
	row.newerBefore, row.shiftedAt = xid, time.Now()
	for p, o := range row.offsets {
		o.older, o.newer = o.newer, o.log
		row.offsets[p] = o
	}
}

// topicIDs are the ids that are kept for a Kafka cluster, by topic.
func (d *database) topicIDs(cluster string) map[string]string {
	ids := map[string]string{}
	if d.checkpoint != nil {
		for p, o := range d.checkpoint.offsets {
			if o.topicID != "" && o.cluster == cluster {
				ids[p.Topic] = o.topicID
			}
		}
	}
	return ids
}

func (o offsetRow) lacksID(cluster string) bool {
	return o.log > 0 && (o.topicID == "" || o.cluster != cluster)
}

// TopicIDs is checkpoint.Store's.
func (s *store) TopicIDs(ctx context.Context, cluster string) (map[string]string, error) {
	return query(ctx, s, "read the ids of topics", func() map[string]string { return s.pg.topicIDs(cluster) })
}

// TopicsWithoutID is checkpoint.Store's.
func (s *store) TopicsWithoutID(ctx context.Context, cluster string) ([]string, error) {
	return query(ctx, s, "look for topics without an id", func() (names []string) {
		if s.pg.checkpoint == nil {
			return nil
		}
		for p, o := range s.pg.checkpoint.offsets {
			if o.lacksID(cluster) {
				names = append(names, p.Topic)
			}
		}
		slices.Sort(names)
		return slices.Compact(names)
	})
}

// KeepTopicIDs is checkpoint.Store's: it replaces no id.
func (s *store) KeepTopicIDs(ctx context.Context, cluster string, ids map[string]string) error {
	return s.do(ctx, "keep the ids of topics", func() error {
		if s.mine() != nil || s.pg.checkpoint.KafkaCluster != cluster {
			return nil
		}
		known := s.pg.topicIDs(cluster)
		for p, o := range s.pg.checkpoint.offsets {
			if ids[p.Topic] != "" && o.lacksID(cluster) {
				o.cluster, o.topicID = cluster, cmp.Or(known[p.Topic], ids[p.Topic])
				s.pg.checkpoint.offsets[p] = o
			}
		}
		return nil
	})
}

// WaitedInVain is checkpoint.Store's.
func (s *store) WaitedInVain(ctx context.Context, what []string) error {
	return s.guarded(ctx, "note what is missing", func() { s.pg.checkpoint.InVain = slices.Clone(what) })
}

// NoteSnapshotProgress is checkpoint.Store's.
func (s *store) NoteSnapshotProgress(ctx context.Context, document string) error {
	return s.guarded(ctx, "note the snapshot's progress", func() { s.pg.checkpoint.SnapshotProgress = document })
}

// CompareTo is checkpoint.Store's.
func (s *store) CompareTo(ctx context.Context, lsn pglogrepl.LSN) error {
	return s.guarded(ctx, "compare to", func() { s.pg.checkpoint.CompareTo = lsn })
}

// NoteKafkaOnly is checkpoint.Store's.
func (s *store) NoteKafkaOnly(ctx context.Context, list []checkpoint.KafkaOnly) error {
	return s.guarded(ctx, "note what only Kafka has", func() {
		for _, e := range list {
			at := recordAt{checkpoint.Partition{Topic: e.Topic, Number: e.Partition}, e.Offset}
			if _, known := s.pg.kafkaOnly[at]; !known {
				s.pg.kafkaOnly[at] = e
			}
		}
	})
}

// KafkaOnly is checkpoint.Store's.
func (s *store) KafkaOnly(ctx context.Context) (checkpoint.KafkaOnlySummary, error) {
	return query(ctx, s, "count what only Kafka has", func() (sum checkpoint.KafkaOnlySummary) {
		for _, e := range s.pg.kafkaOnly {
			if sum.Events += e.Events; e.Uncertain {
				sum.Uncertain += e.Events
			}
		}
		return sum
	})
}

// WrittenUpTo is checkpoint.Store's.
func (s *store) WrittenUpTo(ctx context.Context) (pglogrepl.LSN, error) {
	return query(ctx, s, "look where the WAL ends", func() pglogrepl.LSN { return s.pg.end })
}

// StandbysNeed is checkpoint.Store's, of a server that waits for its standbys.
func (s *store) StandbysNeed(ctx context.Context) (pglogrepl.LSN, error) { return s.WrittenUpTo(ctx) }

// The rest of checkpoint.Store is about what no schedule has: a changed publication, partitions,
// other slots, missing privileges, maintenance, a synchronous standby, and rows of megabytes.

func (*store) Unpublished(context.Context, pglogrepl.LSN) ([]checkpoint.Gap, error) { return nil, nil }
func (*store) NoteUnpublished(context.Context, []byte) error                        { return nil }
func (*store) LeftOut(context.Context, uint32, uint32, int) (bool, error)           { return false, nil }
func (*store) OtherSlots(context.Context, string) ([]checkpoint.OtherSlot, error)   { return nil, nil }
func (*store) Hidden(context.Context) (h checkpoint.Hidden, _ error)                { return h, nil }
func (*store) Maintenance(context.Context) (*checkpoint.Maintenance, error)         { return nil, nil }
func (*store) HeldBack() error                                                      { return nil }
func (*store) Close(context.Context)                                                {}
func (*store) GonePartitions(context.Context, []uint32) ([]checkpoint.GonePartition, error) {
	return nil, nil
}
func (*store) KeepPart(context.Context, checkpoint.Position, int, []byte) error {
	panic("the simulation has no large rows")
}
