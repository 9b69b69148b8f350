package slot

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot/catalog"
)

// Advance moves a slot that is not in use, and gives its new position. What committed
// before that is not sent any more.
func Advance(ctx context.Context, conn *pgx.Conn, name string, to pglogrepl.LSN) (now pglogrepl.LSN, err error) {
	var lsn string
	err = pg.WithTimeout(ctx, conn, 0, func() error {
		return conn.QueryRow(ctx, `select end_lsn::text from pg_replication_slot_advance($1, $2::pg_lsn)`, name, to.String()).Scan(&lsn)
	})
	if err == nil {
		now, err = pglogrepl.ParseLSN(lsn)
	}
	if err != nil {
		return 0, catalog.DescribeOnSlot(name, "advance slot "+strconv.Quote(name), err)
	}
	return now, nil
}

// Drop drops a slot that is not in use. The server forgets the WAL that only it held.
func Drop(ctx context.Context, conn *pgx.Conn, name string) error {
	if _, err := conn.Exec(ctx, `select pg_drop_replication_slot($1)`, name); err != nil {
		return catalog.DescribeOnSlot(name, "drop slot "+strconv.Quote(name), err)
	}
	return nil
}

// User is a relay that is connected to the database of its slot, whether it streams or
// waits.
type User struct {
	PID         int32
	Application string
	Address     string // empty: on the server's machine
	Host        string // the relay's host name, which may be shortened; empty: not known
}

// The relay's connections have the slot and the instance in their names; those of commands
// have a word in its place. A name with a dot is that of a cursor, and each database has its own.
// Any session can give itself such a name, and would keep an operator from dropping the slot. So its role is checked.
// One of a relay's connections has "@HOST" appended to its name.
var usersSQL = `
select min(pid), split_part(application_name, '@', 1), coalesce(host(min(client_addr)), ''), max(split_part(application_name, '@', 2)) from pg_stat_activity
 where application_name ~ ('^walpost/' || $1 || '/[0-9a-f]{12}(@|$)') and (not ` + stored.IsCursorSQL("$1") + ` or datname = current_database())
   and ` + stored.MayRelaySQL("$1") + `
 group by 2 order by 1`

// Users are the relays of a slot that are connected to this server.
func Users(ctx context.Context, conn *pgx.Conn, name string) ([]User, error) {
	return users(ctx, conn, usersSQL, name)
}

// KnownUsers is Users for a caller that can go on without the answer. It returns none if the server does not show its sessions.
func KnownUsers(ctx context.Context, conn *pgx.Conn, name string) (list []User, err error) {
	_, err = pg.Inquire(ctx, conn, usersSQL, func(sql string) (err error) {
		list, err = users(ctx, conn, sql, name)
		return err
	})
	return list, err
}

func users(ctx context.Context, conn *pgx.Conn, sql, name string) ([]User, error) {
	return catalog.QueryAll[User](ctx, conn, "identify the session using slot "+strconv.Quote(name), sql, name)
}

const insertedSQL = `select pg_snapshot_xmin(pg_current_snapshot())::text, pg_current_wal_insert_lsn()::text`

// pageHeader is how much the end of what is inserted can be beyond the end of what is
// flushed though there is nothing in between.
const pageHeader = 40

// Ended gives a position and a transaction id: every older transaction has ended before
// that position of the WAL, also one that did not wait for its commit to be flushed. On a
// standby the id is empty.
func Ended(ctx context.Context, conn *pgx.Conn) (at pglogrepl.LSN, xid string, err error) {
	return EndedWithin(ctx, conn, FlushWait)
}

// FlushWait is how long Ended waits for the server to flush its WAL, which usually takes less than a second.
const FlushWait = 15 * time.Second

// EndedWithin is Ended with another limit for that wait.
func EndedWithin(ctx context.Context, conn *pgx.Conn, wait time.Duration) (at pglogrepl.LSN, xid string, err error) {
	var lsn string
	read := func(sql string, more ...any) error {
		if err := conn.QueryRow(ctx, sql).Scan(append(more, &lsn)...); err != nil {
			return err
		}
		at, err = pglogrepl.ParseLSN(lsn)
		return err
	}
	err = read(insertedSQL, &xid)
	if pg.SQLState(err) == pgerrcode.ObjectNotInPrerequisiteState { // recovery is in progress
		if read(`select coalesce(pg_last_wal_replay_lsn(), '0/0')::text where pg_is_in_recovery()`) == nil {
			return at, "", nil
		}
	}
	flushRequested := false
	for inserted, began := at, time.Now(); err == nil; {
		if err = read(`select pg_current_wal_flush_lsn()::text`); err != nil || at+pageHeader >= inserted {
			break
		}
		if time.Since(began) > wait {
			return 0, "", &pg.Error{
				Err:  context.DeadlineExceeded,
				Text: fmt.Sprintf("the server has flushed its WAL only to %s, short of its insert position %s, after %s", at, inserted, wait),
				Fix: problem.Do("check the server's storage and try again").
					Or("If the error persists, the service may report an insert position that walpost cannot use; " +
						"compare: select pg_current_wal_insert_lsn(), pg_current_wal_flush_lsn()"),
			}
		}
		if !flushRequested && time.Since(began) > requestFlushAfter {
			flushRequested = true
			requestFlush(ctx, conn)
		}
		err = retry.Wait(ctx, 20*time.Millisecond)
	}
	if err != nil {
		return 0, "", catalog.Describe("read the end of the WAL", err)
	}
	return at, xid, nil
}

// requestFlushAfter is a little more than the default wal_writer_delay, within which a server with commits flushes by itself.
const requestFlushAfter = 250 * time.Millisecond

// requestFlush makes the WAL writer flush, by committing an empty transaction that waits for no standby. On an idle server,
// WAL that no commit follows, such as that of an open transaction or of a read that prunes a page, can otherwise stay
// unflushed for longer than FlushWait. If the request fails, the caller only waits longer.
func requestFlush(ctx context.Context, conn *pgx.Conn) {
	if conn.PgConn().TxStatus() == 'I' { // inside the caller's transaction, nothing would commit
		_, _ = conn.Exec(ctx, `select set_config('synchronous_commit', 'off', true), pg_current_xact_id()`)
	}
}
