package slot

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Begin decides where a session begins. The server does not help: it accepts any
// position, and skips every commit below it without a word.
type Begin interface {
	// Before reads what is known from before. It is called before the server is
	// asked where its WAL ends: a position that is read later can lie beyond that.
	Before() error
	// At gives the position to begin at. delivered says that everything below it is,
	// so that the server may be told at once.
	At(Found) (from pglogrepl.LSN, delivered bool, err error)
}

// Found is the server with the slot, as a session finds it before it streams.
type Found struct {
	SystemID string
	Timeline int32
	WALEnd   pglogrepl.LSN // where the server's WAL ends
	Slot     pglogrepl.LSN // the slot's own position
	Synced   bool          // the slot came to this server by synchronization (17 and later)
	Info     *Info         // what was read before the publication was looked at
	// Published is the publication with the outbox tables.
	Published *catalog.Published
	// Ended tells where an older timeline ended; ok is false where this server's does
	// not descend from it.
	Ended func(timeline int32) (end pglogrepl.LSN, ok bool, err error)
	// Unused says that the slot was never read from, and that the server's statistics
	// would know if it had been since that time.
	Unused func(since time.Time) (bool, error)
	// Started says that the server was started since that time, or may have been. Only then its files can be others. Nil: it was not.
	Started func(since time.Time) (bool, error)
}

// FoundOn is Found for a command, which has no replication connection. It takes the server to be on that timeline.
func FoundOn(ctx context.Context, conn *pgx.Conn, info *Info, timeline int32) Found {
	synced := info.Synced != nil && *info.Synced
	return Found{
		SystemID: info.SystemID, Timeline: timeline, WALEnd: info.CurrentLSN, Slot: info.position(), Synced: synced, Info: info,
		Unused: func(since time.Time) (bool, error) {
			if synced { // it was read on the old primary
				return false, nil
			}
			return unused(ctx, conn, info, since)
		},
		Started: func(since time.Time) (bool, error) { return started(ctx, conn, since) },
	}
}

func started(ctx context.Context, conn *pgx.Conn, since time.Time) (is bool, err error) {
	if err = pg.InquireRow(ctx, conn, `select coalesce(pg_postmaster_start_time() > $1, true)`, since).Scan(&is); err != nil {
		return false, catalog.Describe("read the server's start time", err)
	}
	return is, nil
}

// position is zero where the slot has none.
func (i *Info) position() pglogrepl.LSN {
	if i.ConfirmedFlushLSN == nil {
		return 0
	}
	return *i.ConfirmedFlushLSN
}

// found collects what At is told. Some of it is asked for only when At needs it.
func (s *Stream) found(ctx context.Context, side *pgx.Conn, info *Info, id pglogrepl.IdentifySystemResult) Found {
	return Found{
		SystemID: id.SystemID, Timeline: id.Timeline, WALEnd: id.XLogPos,
		Slot: info.position(), Synced: info.Synced != nil && *info.Synced, Info: info, Published: s.tables,
		Ended:   func(timeline int32) (pglogrepl.LSN, bool, error) { return timelineEnd(ctx, s.conn, id, timeline) },
		Unused:  func(since time.Time) (bool, error) { return unused(ctx, side, info, since) },
		Started: func(since time.Time) (bool, error) { return s.serverStart == nil || s.serverStart.After(since), nil },
	}
}

// The counters of a slot begin at zero when it is made. They are also lost in a
// crash, with all others, for which the server notes the time.
const unusedSQL = `
select coalesce((select total_txns = 0 and stats_reset is null from pg_stat_replication_slots where slot_name = $1), false)
       and coalesce((select stats_reset < $2 from pg_stat_bgwriter), false)`

const usedSQL = `
select coalesce((select total_txns > 0 from pg_stat_replication_slots where slot_name = $1), false), current_setting('server_version_num')::int`

// Used says that transactions were read from a slot since the server has begun to count, or that it does not tell.
func Used(ctx context.Context, conn *pgx.Conn, name string) (is bool, err error) {
	for _, fresh := range []bool{false, true} {
		var version int
		complete, err := pg.Inquire(ctx, conn, usedSQL, func(sql string) error { return conn.QueryRow(ctx, sql, name).Scan(&is, &version) })
		if err != nil {
			return false, catalog.Describe("read the slot's statistics", err)
		}
		if !complete {
			return true, nil
		}
		if fresh || version >= 150000 {
			break
		}
		if err := retry.Wait(ctx, counterAge); err != nil {
			return false, err
		}
	}
	return is, nil
}

// counterAge is how old the counters can be on PostgreSQL 14. They may belong to an older slot of the same name,
// or lack what a relay has just read.
const counterAge = 600 * time.Millisecond

func unused(ctx context.Context, conn *pgx.Conn, info *Info, since time.Time) (is bool, err error) {
	if info.ServerVersion < 150000 {
		if err := retry.Wait(ctx, counterAge); err != nil {
			return false, err
		}
	}
	if err = pg.InquireRow(ctx, conn, unusedSQL, info.Name, since).Scan(&is); err != nil {
		return false, catalog.Describe("read the slot's statistics", err)
	}
	return is, nil
}
