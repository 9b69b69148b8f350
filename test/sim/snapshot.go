package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// snapshot is backfill.Rows and relay.Initial: the outbox table at one moment.
type snapshot struct {
	conn    *store
	table   database      // only its WAL and its deletions
	since   pglogrepl.LSN // the rows of this transaction and later ones are wanted
	history slot.History
	start   pglogrepl.LSN
	taken   time.Time

	permanent bool          // the slot exists during the initial snapshot
	visible   pglogrepl.LSN // the first attempt saw the transactions before it
	read      int           // rows, also of earlier attempts
	overlaps  bool
}

// source is backfill.Source. No transaction stays open, and no column numbers the rows.
type source struct{ *instance }

func (i source) Small(context.Context, backfill.Selection) (bool, error) {
	return !i.world.plan.LargeTable, nil
}
func (source) GrowingColumn(context.Context, string) (string, error) { return "", nil }

func (source) AwaitOlder(_ context.Context, xid string, _ time.Duration) (string, error) {
	return xid, nil
}

func (i source) Open(ctx context.Context, plan backfill.Plan, _ time.Duration) (backfill.Rows, error) {
	s, err := i.takeSnapshot(ctx, parseXID(plan.Since))
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (i *instance) initial(ctx context.Context) (relay.Initial, error) {
	pg := i.world.postgres
	if done, err := query(ctx, pg.connect(i), "look for the slot", func() bool { return pg.snapshotDone }); done || err != nil {
		return nil, err
	}
	s, err := i.takeSnapshot(ctx, 0)
	if err != nil {
		return nil, err
	}
	var done bool
	pg.with(func() { done = pg.snapshotDone })
	s.permanent = i.world.plan.SlotAt > 0
	if s.permanent && !done {
		return s, nil
	}
	if s.start > 0 {
		s.Close(ctx)
		return nil, &problem.Error{Kind: catalog.ErrInUse, Text: "the slot was created by another instance"}
	}
	s.start = s.history.LSN
	return s, nil
}

// takeSnapshot is tablescan.OpenSnapshot: one instance at a time reads the table, and only while none streams.
func (i *instance) takeSnapshot(ctx context.Context, since pglogrepl.LSN) (*snapshot, error) {
	pg := i.world.postgres
	s := &snapshot{conn: pg.connect(i), since: since}
	err := s.conn.do(ctx, "take a snapshot", func() error {
		if pg.active != nil || pg.isTableRead() {
			return &problem.Error{Kind: catalog.ErrInUse, Text: "the slot is in use, or another instance reads the table"}
		}
		if ctx.Err() != nil { // the caller has given up
			return ctx.Err()
		}
		pg.reading = i
		pg.end += 56
		s.table, s.history, s.start, s.taken = database{wal: slices.Clone(pg.wal), deleted: pg.deleted}, pg.history(pg.end), pg.confirmed, time.Now()
		s.visible = pg.end
		pg.world.log("postgres", "%s reads the table from %v to %v", i.name, since, pg.end)
		return nil
	})
	if err != nil {
		s.Close(ctx)
		return nil, err
	}
	return s, nil
}

func (s *snapshot) History() slot.History { return s.history }
func (s *snapshot) Start() pglogrepl.LSN  { return s.start }
func (s *snapshot) Fingerprint() string   { return published().Mark() }
func (s *snapshot) Taken() time.Time      { return s.taken }

func (s *snapshot) Tables() []*catalog.Definition {
	def := &catalog.Definition{Table: outbox, OID: relationOID, Persistent: true}
	for _, name := range columns {
		def.Columns = append(def.Columns, catalog.Column{Name: name, Type: "text", TypeOID: 25, TypeMod: -1})
	}
	return []*catalog.Definition{def}
}

// Rows takes a while, so that faults can meet a backfill.
func (s *snapshot) Rows(ctx context.Context, _ *catalog.Definition, each func([][]byte, *tablescan.Long) error) error {
	rest, skip := s.unread()
	for piece := range slices.Chunk(rest, 4) {
		time.Sleep(100 * time.Millisecond)
		if err := s.conn.do(ctx, "read rows", s.stillOpen); err != nil {
			return err
		}
		for _, t := range piece {
			s.overlaps = t.commit >= s.start
			for _, e := range t.events[skip:] {
				s.conn.pg.with(func() { s.conn.pg.readRow(e.ID) })
				if err := each(e.values(), nil); err != nil {
					return err
				}
				s.read++
			}
			skip = 0
		}
	}
	return nil
}

// unread returns the transactions that have unread rows, and how many rows of the first one are read.
func (s *snapshot) unread() (rest []*committed, skip int) {
	rest = slices.DeleteFunc(s.table.table(s.since), func(t *committed) bool { return t.commit >= s.visible })
	for skip = s.read; len(rest) > 0 && skip >= len(rest[0].events); rest = rest[1:] {
		skip -= len(rest[0].events)
	}
	return rest, skip
}

// Seek resumes at any bookmark: the plans with a permanent slot delete no rows.
func (s *snapshot) Seek(_ context.Context, bookmark string) (bool, error) {
	if bookmark == "" {
		return false, nil
	}
	_, err := fmt.Sscan(bookmark, (*uint64)(&s.visible), &s.read)
	return true, err
}

func (s *snapshot) Bookmark() string {
	if !s.permanent {
		return ""
	}
	return fmt.Sprint(uint64(s.visible), s.read)
}

func (s *snapshot) Overlaps() bool  { return s.overlaps }
func (*snapshot) Remaining() uint64 { return 0 }

// stillOpen fails when the server has ended the snapshot's connection.
func (s *snapshot) stillOpen() error {
	if s.conn.pg.reading != s.conn.who {
		return errReset
	}
	return nil
}

func (s *snapshot) MakeSlot(ctx context.Context) error {
	pg := s.conn.pg
	return s.conn.do(ctx, "create the slot", func() error {
		err := s.stillOpen()
		if err == nil {
			pg.check("new slot", s.conn.who, s.start)
			pg.replicationSlot, pg.snapshotDone = replicationSlot{confirmed: s.start, saved: s.start}, true
			if !pg.knowsSlot() { // the transaction id is read before the snapshot is taken
				pg.begin(s.start)
				pg.checkpoint.publishedBefore, pg.checkpoint.nextBefore = s.start, s.start
			}
		}
		return err
	})
}

func (s *snapshot) Close(context.Context) {
	pg := s.conn.pg
	pg.with(func() {
		if pg.reading == s.conn.who {
			pg.reading = nil
		}
	})
}

// Anchor answers for a table that is never truncated or rewritten.
func (s *snapshot) Anchor(_ context.Context, _ *catalog.Definition, recent map[string]string) (tablescan.Anchor, error) {
	rows := s.table.table(0)
	a := tablescan.Anchor{NeverTruncated: true, Older: len(rows) > 0 && rows[0].commit < s.since}
	if a.Kept = a.Older; len(recent) > 0 && s.since > 0 {
		xid := onlyTransaction(recent)
		a.Kept = !s.table.deletedSince(xid)
	}
	return a, nil
}

func (*snapshot) Narrow(context.Context, *catalog.Definition, tablescan.Narrowing) (tablescan.Narrowed, error) {
	return tablescan.ByID, nil
}

// Survey finds no topic to search, because no other slot reads the table.
func (*snapshot) Survey(context.Context, *catalog.Definition) (backfill.Survey, error) {
	return backfill.Survey{}, nil
}

// TimeColumn finds none, because the simulator has no consumer that sweeps.
func (*snapshot) TimeColumn(context.Context, *catalog.Definition) (tablescan.TimeColumn, error) {
	return tablescan.TimeColumn{Index: -1}, nil
}

// There is one table, without partitions, and its rows keep their payloads.

func (*snapshot) Above(context.Context, string) (string, error)   { return "", nil }
func (*snapshot) Refused(backfill.Selection) *problem.Error       { return nil }
func (*snapshot) Beyond() string                                  { return "" }
func (*snapshot) Emptied(backfill.Selection) *problem.Error       { return nil }
func (*snapshot) Unread(context.Context) ([]catalog.Table, error) { return nil, nil }
func (*snapshot) Written(context.Context, string, string, bool) (written, known bool, err error) {
	return false, true, nil
}
func (*snapshot) Replaced(context.Context, string, []*catalog.Definition) ([]catalog.Table, error) {
	return nil, nil
}
