package wire

import (
	"cmp"
	"context"
	"errors"
	"math"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/slot"
)

// polls gives the relay a source that queries the table, and takes from it what only a slot can do.
func (w *wiring) polls(opt *relay.Options, instance string) {
	monitor := &poll.Monitor{}
	var watcher relay.Watcher
	opt.Source.NewMonitor = func(w relay.Watcher) relay.Monitor {
		watcher = w
		return monitor
	}
	opt.Source.Open = func(ctx context.Context, begin slot.Begin, expected *slot.Published) (relay.Stream, error) {
		cfg, at := w.opt.Config, w.hosts.Config()
		s, err := poll.Open(ctx, poll.Options{
			Config: at, Cursor: cfg.Postgres.Slot, Application: w.name, Instance: instance,
			Table: w.translation.Tables[0], Marks: cfg.Postgres.MarkColumn, Key: KeyOf(cfg), ID: idOf(cfg), Payload: payloadOf(cfg),
			Fits: w.fits, Begin: begin, Timeline: w.servers.Timeline,
			Initial: cfg.Postgres.Snapshot == config.SnapshotInitial, Unmoved: w.confirmsNothing(),
			LongMessage: int(cfg.Relay.MaxEventBytes), ConfirmInterval: cfg.Postgres.ConfirmInterval, Log: w.opt.Log,
		})
		if err != nil {
			w.servers.Failed(at, err)
			return nil, err
		}
		if err := w.noteTopic(ctx); err != nil {
			s.Abort()
			return nil, err
		}
		if expected != nil {
			if err := expected.Changed(s.Published()); err != nil { // rows may wait in the table of the last session
				watcher.Changed(slot.PublicationChange{Err: err, After: s.History().LSN, Now: s.Published()})
			}
		}
		if s.TookOver() {
			w.metrics.LeaseExpired()
		}
		w.store.Stay(s.History().Server)
		monitor.Follow(s)
		w.servers.Streams(at, s)
		w.snapshots.DecideOlderPolled(ctx, s.First())
		return s, nil
	}
	opt.Cleanup = func() error { return cmp.Or(monitor.Unmarked(), w.cleanup.Overdue()) }
	w.store.FollowCursor()
	opt.Store = cursorStore{w.store}
	// The positions grow by the numbers of a sequence, and what is in a window can be far apart.
	opt.Source.Reserve, opt.Source.Polls, opt.Source.Marks = math.MaxInt64/4, true, MarksOf(w.opt.Config)
	opt.Source.Cursor, opt.Source.Undated = monitor.Cursor, monitor.Undated
	opt.Initial, opt.Backfill, opt.CountMissing, opt.Timed = nil, nil, nil, false
}

// CheckCursor says why a relay with this configuration would not begin to poll.
func CheckCursor(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	fits, err := rows.CheckTable(cfg)
	if err != nil {
		return err
	}
	name := cfg.Postgres.Slot
	err = poll.Check(ctx, conn, poll.Options{Cursor: name, Table: rows.SlotTables(cfg.Postgres.Tables)[0], Marks: cfg.Postgres.MarkColumn, Fits: fits, Key: KeyOf(cfg)})
	if err != nil {
		return err
	}
	return checkDoubt(ctx, conn, name)
}

// checkDoubt is an error where the database may be a copy. A relay finds that out when it has taken the lease, and ends with it.
func checkDoubt(ctx context.Context, conn *pgx.Conn, name string) error {
	left, err := checkpoint.Read(ctx, conn, name)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return pg.Describe(err)
	}
	return relay.InDoubt(left)
}

// MarksOf are the marks of the rows that are polled; empty: they have none.
func MarksOf(cfg *config.Config) checkpoint.Marks {
	if cfg.Postgres.MarkColumn == "" {
		return checkpoint.Marks{}
	}
	t := cfg.Postgres.Tables[0]
	return checkpoint.Marks{Table: pg.QuoteQualified(t.Schema, t.Name), Column: pg.QuoteIdent(cfg.Postgres.MarkColumn)}
}

// KeyOf names the column that gives the records of a polled table their key. Without one, the id divides the rows into shares.
func KeyOf(cfg *config.Config) poll.Key {
	return func(def *slot.Definition) string {
		id, key := polledColumns(cfg, def)
		return cmp.Or(key, id)
	}
}

// idOf names the column that gives its events their id.
func idOf(cfg *config.Config) poll.Key {
	return func(def *slot.Definition) string {
		id, _ := polledColumns(cfg, def)
		return id
	}
}

// payloadOf names the column with the payloads of the events.
func payloadOf(cfg *config.Config) poll.Key {
	return func(def *slot.Definition) string {
		if plan := rows.PlanOf(cfg, def); plan != nil {
			return plan.PayloadColumn()
		}
		return ""
	}
}

// polledColumns are empty where the table makes no events.
func polledColumns(cfg *config.Config, def *slot.Definition) (id, key string) {
	mapper, err := event.NewMapper(rows.EventTables(cfg.Postgres.Tables))
	if err != nil {
		return "", ""
	}
	plan, err := mapper.Compile(rowchange.RelationOf(def), 0)
	if err != nil {
		return "", ""
	}
	id, _, key = plan.LookupColumns()
	return id, key
}

// cursorStore is a checkpoint whose positions are none of the WAL: nothing is compared with it.
type cursorStore struct{ *checkpoint.Store }

// WrittenUpTo is where a slot is left at the end.
func (cursorStore) WrittenUpTo(context.Context) (pglogrepl.LSN, error) { return 0, nil }

// StandbysNeed is for standbys that must have a row before a slot moves. A cursor comes with the rows.
func (cursorStore) StandbysNeed(context.Context) (pglogrepl.LSN, error) { return 0, nil }

// Deleted counts nothing: no gap is filled from the table.
func (cursorStore) Deleted(context.Context, []uint32) (checkpoint.Deletions, error) {
	return checkpoint.Deletions{Lately: true}, nil
}

// LeftOut is about publications.
func (cursorStore) LeftOut(context.Context, uint32, uint32, int) (bool, error) { return false, nil }

// Unpublished is about publications, too.
func (cursorStore) Unpublished(context.Context, pglogrepl.LSN) ([]checkpoint.Gap, error) {
	return nil, nil
}
