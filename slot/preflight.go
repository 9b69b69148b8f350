package slot

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// unprepared is for a connection on which no statement comes a second time: preparing
// each would double the round trips of a start. What the DSN says goes first.
func unprepared(cfg *pgx.ConnConfig) *pgx.ConnConfig {
	cfg = cfg.Copy()
	if cfg.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement {
		cfg.DefaultQueryExecMode = pgx.QueryExecModeExec
	}
	return cfg
}

// preflight looks at the slot as it is now. If the slot is in use, it still says
// what is wrong with publication and tables.
func (s *Stream) preflight(ctx context.Context, conn *pgx.Conn) (*Info, error) {
	var held error
	info, err := inspectWith(ctx, conn, s.opt.Slot, func(b *pg.Batch) {
		addSnapshotQuery(b, s.opt, &held)
		b.Add(`select pg_postmaster_start_time()`, nil, []any{&s.serverStart}, nil)
	})
	if err != nil {
		return nil, err
	}
	if err := CheckSlot(info, s.opt.Config.Database); err != nil {
		return nil, err
	}
	if info.Active {
		refusal := heldBy(info)
		if info.HolderApplication == s.opt.Application { // the server has not noticed that the connection broke
			refusal.Kind = ErrOwnSender
			refusal.Fix = problem.Plain("no action is needed: PostgreSQL ends this relay's previous session within wal_sender_timeout")
		}
		held = refusal
	}
	if held == nil {
		return info, nil
	}
	if _, err := checkTables(ctx, conn, s.opt, false); err != nil {
		return nil, err
	}
	return nil, held
}

// Our own last session may still be there for a moment. The server shortens long names. Every role that can
// connect may take such a lock: it counts only for one that may write the checkpoint.
const snapshotSQL = `
select l.pid, coalesce(a.application_name, '') from pg_locks l left join pg_stat_activity a using (pid)
 where ` + pg.AdvisoryLock + ` = ` + SnapshotLockSQL + `
   and not ` + ofAStranger + `
   and l.pid is not null and starts_with($2, a.application_name) is not true limit 1`

// ofAStranger is true for a session a whose role may not write the checkpoint.
const ofAStranger = `exists (select from pg_class c where c.relnamespace = (select oid from pg_namespace where nspname = 'walpost')
                    and c.relname = 'checkpoint' and not has_table_privilege(a.usesysid, c.oid, 'update'))`

// strangersLockSQL also finds a prepared transaction, which has no session.
const strangersLockSQL = `
select exists (select from pg_locks l left join pg_stat_activity a using (pid)
 where ` + pg.AdvisoryLock + ` = ` + SnapshotLockSQL + ` and (l.pid is null or ` + ofAStranger + `))`

// SnapshotLocked names a session that is no relay and has the lock of the snapshot. It gives nil if it finds none. A relay
// waits for that session, too: without the lock, another instance could publish newer events before the rows of the table.
func SnapshotLocked(ctx context.Context, conn *pgx.Conn, name string) *problem.Error {
	var locked bool
	if err := conn.QueryRow(ctx, strangersLockSQL, name).Scan(&locked); err != nil || !locked {
		return nil
	}
	who, hint := pg.Holder(ctx, conn, pg.SnapshotLock+name)
	if who == "" {
		return nil
	}
	return &problem.Error{Kind: catalog.ErrInUse, Text: "the snapshot or backfill for slot " + strconv.Quote(name) + " cannot start, which also blocks new events: " + who, Fix: problem.Plain(hint)}
}

// addSnapshotQuery sets held while another instance publishes rows of the tables, which come before the
// stream. That instance does not use the slot meanwhile.
func addSnapshotQuery(b *pg.Batch, opt StreamOptions, held *error) {
	var pid int32
	var application string
	b.Add(snapshotSQL, []any{opt.Slot, opt.Application}, []any{&pid, &application}, func() error {
		*held = &problem.Error{
			Kind: catalog.ErrInUse, Text: fmt.Sprintf("slot %s is about to be used by PID %d (%s), which is running a snapshot or backfill first", strconv.Quote(opt.Slot), pid, application), Fix: problem.Plain(inUseHint),
		}
		return nil
	})
}

// connect opens the replication connection, and looks at publication and tables
// meanwhile. It comes after preflight: an instance that waits for a slot in use must
// not take a walsender each time that it looks.
func (s *Stream) connect(ctx context.Context, conf *pgconn.Config, side *pgx.Conn) error {
	dialling, stop := context.WithCancel(ctx)
	defer stop()
	dialled := make(chan error, 1)
	var sender pg.WalSender
	go func() {
		var err error
		sender, err = pg.ConnectWalSender(dialling, conf)
		dialled <- err
	}()
	published, err := checkTables(ctx, side, s.opt, true)
	if err != nil {
		stop()
		if <-dialled == nil {
			_ = sender.Conn.Close(context.WithoutCancel(ctx))
		}
		return err
	}
	if err = <-dialled; err != nil {
		return err
	}
	s.conn, s.pid, s.tables = sender.Conn, sender.PID, published
	s.senderTimeout = sender.Timeout
	s.lastSeen = time.Now()
	if sender.Timeout > 0 {
		s.opt.StatusInterval = min(s.opt.StatusInterval, sender.Timeout/3)
	}
	return nil
}

// ReadMark checks the publication of a stream that is opened later, and returns its Mark, with the time of this check.
// Of the options it uses Slot, Publication, Tables, Select and Connector. It adds no table to the publication.
func ReadMark(ctx context.Context, conn *pgx.Conn, opt StreamOptions) (string, error) {
	info, err := Inspect(ctx, conn, opt.Slot) // first: it must not be newer than the publication
	if err != nil {
		return "", err
	}
	c := catalog.Coverage{Publication: opt.Publication, Named: opt.Tables, Connector: opt.Connector, NoHistory: true}
	published, err := c.SelectAndCheck(ctx, conn, opt.Select, false)
	if err != nil {
		return "", err
	}
	return published.MarkAt(info.Looked()), nil
}

// checkTables looks at the publication and the tables as they are now. active is false while another instance has the slot.
func checkTables(ctx context.Context, conn *pgx.Conn, opt StreamOptions, active bool) (*catalog.Published, error) {
	c := catalog.Coverage{Publication: opt.Publication, Named: opt.Tables, Connector: opt.Connector, Complete: !opt.Connector, Before: opt.Expected, NoHistory: !active}
	if opt.Expected == nil { // else the tables fitted then
		c.Fits = opt.Fits
	}
	if opt.LastMark != nil {
		mark, err := opt.LastMark(ctx, conn)
		if err != nil {
			return nil, err
		}
		c.Stored = catalog.Marked(mark)
	}
	published, err := c.SelectAndCheck(ctx, conn, opt.Select, active)
	if err != nil || opt.Expected == nil {
		return published, err
	}
	if opt.Select != nil && len(opt.Expected.Tables) > 1 && published.Continues(opt.Expected.Publication) {
		return published, nil // one table's change stops no stream; a Monitor reports it
	}
	return published, opt.Expected.Changed(published)
}

// SnapshotLockSQL is the number of the advisory lock that an instance has while it publishes rows.
const SnapshotLockSQL = "hashtextextended('" + pg.SnapshotLock + "' || $1, 0)"
