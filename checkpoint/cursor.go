package checkpoint

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// CreateCursor makes the table in which a relay that polls keeps how far it is. One row is the cursor
// of one outbox:
//
//   - Whatever is visible in done_snapshot is published, or in quarantine, or older than the cursor.
//   - Then come the windows, in order: what is visible in one of window_end, and not in the one before. A
//     window is written before anything of it is published, so that it is the same after a crash.
//   - window_seq has the number of the first row of each that may not be published yet, and
//     window_position that row's place among all. So a row's position is its number -
//     window_seq + window_position. The first of them is position; without a window, the next row has it.
//   - Who has raised epoch last may write, as long as lease_until has not come.
//   - Where the rows have marks in mark_column, there are no windows: marks are the numbers of rows that are handed over
//     and may not be published. The first has position, and has been the first since window_at[1]. window_seq has a digest
//     of each, which tells it from a later row with the same number.
const CreateCursor = `create table if not exists walpost.poll_cursor (
  source            text primary key,
  outbox            text not null,
  system_identifier text not null,
  database_oid      oid not null,
  done_snapshot     pg_snapshot not null,
  done_at           timestamptz not null default now(),
  position          bigint not null default 1,
  window_end        pg_snapshot[] not null default '{}',
  window_at         timestamptz[] not null default '{}',
  window_seq        bigint[] not null default '{}',
  window_position   bigint[] not null default '{}',
  owner             text not null default '',
  epoch             bigint not null default 0,
  lease_until       timestamptz not null default '-infinity',
  mark_column       text not null default '',
  marks             bigint[] not null default '{}'
) with (fillfactor = 50)`

// AnewSQL is the end of a statement that makes a cursor, which is called made there. Where a checkpoint tells of an older
// cursor, it notes that events may be missing, and has the checkpoint go on where the new one begins. Marks tell what is
// published, whatever the cursor says: with them nothing is missing. After a dump the table has another OID: that is no second gap.
const AnewSQL = `anew as (
  select slot, lsn, (to_hex(made.position >> 32) || '/' || to_hex(made.position & 4294967295))::pg_lsn as begins, made.mark_column,
         array(select ` + entryOfGap + ` from unnest(tables) t where ` + concernsGap + `) as tables,
         case when ` + notFromDump + ` then published_before end as published_before,
         coalesce('; a relay was at work last at ' || to_char(saved_at at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), '') as last
    from made join walpost.checkpoint on slot = made.source and checkpoint.system_identifier in ('', made.system_identifier)
   where lsn > '0/0' or published_before is not null),
noted as (
  insert into walpost.gap (slot, from_lsn, to_lsn, reason, detail, tables, published_before)
  select slot, lsn, begins, 'slot_moved', 'the cursor was made anew, and does not bring what waited for the old one' || last, tables, published_before
    from anew where mark_column = '')
update walpost.checkpoint set lsn = anew.begins,
       publication = case when ` + notFromDump + ` or anew.mark_column <> '' then publication else '' end, ` + setWrittenBy + `
  from anew where checkpoint.slot = anew.slot and checkpoint.lsn > '0/0'`

// Cursor is how far a relay is that polls.
type Cursor struct {
	Outbox     string
	Owner      string // the instance that polls, or has polled last
	Held       bool   // it has the lease
	LeaseUntil time.Time
	Windows    int // windows that are being published
	// WindowAge is how long the oldest of them is open. Only the relay that has the lease tells it.
	WindowAge time.Duration
	Epoch     int64
	// Published is a snapshot: what is visible in it is published, or older than the cursor. Empty: the cursor came from a
	// dump, and tells nothing.
	Published string
}

// ofThisServer says that the transaction ids of a cursor c mean something here. In a database that came from a dump the row is
// older than what it says.
const ofThisServer = `age(c.xmin) <= age(pg_snapshot_xmin(done_snapshot)::xid)`

// Leased is a condition: an instance has the lease of the cursor. A lease lasts for 10 seconds. One that ends much later is from a time
// when the server's clock was ahead, and counts for nothing. now() is no measure of that: another instance may have renewed its
// lease since this transaction began.
const Leased = `(lease_until > now() and lease_until <= clock_timestamp() + interval '20 seconds')`

const readCursor = `
select outbox, owner, ` + Leased + `, case when isfinite(lease_until) then lease_until end, cardinality(window_end), epoch,
       case when ` + ofThisServer + ` then done_snapshot::text else '' end
  from walpost.poll_cursor c where source = $1`

// ReadCursor is nil where there is none.
func ReadCursor(ctx context.Context, conn *pgx.Conn, source string) (*Cursor, error) {
	c := &Cursor{}
	var lease *time.Time
	err := conn.QueryRow(ctx, readCursor, source).Scan(&c.Outbox, &c.Owner, &c.Held, &lease, &c.Windows, &c.Epoch, &c.Published)
	if errors.Is(err, pgx.ErrNoRows) || pg.IsMissingTable(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if lease != nil {
		c.LeaseUntil = *lease
	}
	return c, nil
}

// Cursors are the names of all cursors. Where the role may not read them, those count as there that a checkpoint tells of:
// their relays may only be stopped.
func Cursors(ctx context.Context, db Executor) (names []string, err error) {
	for _, sql := range []string{"select source from walpost.poll_cursor", "select slot from walpost.checkpoint where " + stored.IsCursorSQL("slot")} {
		var rows pgx.Rows
		if rows, err = db.Query(ctx, sql); err == nil {
			names, err = pgx.CollectRows(rows, pgx.RowTo[string])
		}
		if pg.IsMissingTable(err) {
			return nil, nil // no relay has ever polled
		} else if pg.SQLState(err) != pgerrcode.InsufficientPrivilege {
			break
		}
	}
	return names, noStore(err)
}

// IdleCursors are the names of those that no relay has held for a minute. A relay that ends gives its lease back, and is away at once.
// Where the role may not read them, none is known.
func IdleCursors(ctx context.Context, db Executor) (names []string, err error) {
	rows, err := db.Query(ctx, "select source from walpost.poll_cursor where not (lease_until > now() - interval '1 minute' and lease_until <= clock_timestamp() + interval '20 seconds')")
	if err == nil {
		names, err = pgx.CollectRows(rows, pgx.RowTo[string])
	}
	if pg.IsMissingTable(err) || pg.SQLState(err) == pgerrcode.InsufficientPrivilege {
		return nil, nil
	}
	return names, err
}

// Polled says how far a relay is that polls a table.
type Polled struct {
	Source string
	// PublishedBefore is a transaction id: what older transactions wrote is published, or older than the
	// cursor. Empty: the cursor came from a dump, and tells nothing.
	PublishedBefore string
	Used            bool // a relay has begun
	MarkColumn      string
}

const polledSQL = `
select source, case when ` + ofThisServer + ` then pg_snapshot_xmin(done_snapshot)::text else '' end, epoch > 0, mark_column
  from walpost.poll_cursor c where outbox = $1 order by source`

// PollersOf are all relays that poll a table.
func PollersOf(ctx context.Context, conn *pgx.Conn, table string) ([]Polled, error) {
	rows, err := conn.Query(ctx, polledSQL, table)
	var list []Polled
	if err == nil {
		list, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Polled])
	}
	if pg.IsMissingTable(err) {
		return nil, nil // no relay has ever polled
	}
	if err != nil {
		return nil, pg.Describe(err)
	}
	return list, nil
}

// noPosition is beyond all positions of the WAL.
const noPosition = "FFFFFFFF/FFFFFFFF"

// fromCursor takes what is published from the cursor. Its positions are none of the WAL, so Save must not
// compare them with one.
const fromCursor = `
update walpost.checkpoint set published_before = pg_snapshot_xmin(p.done_snapshot), next_lsn = '` + noPosition + `', ` + setWrittenBy + `
  from walpost.poll_cursor p where checkpoint.slot = $1 and checkpoint.epoch = $2 and p.source = $1`

// FollowCursor makes the Store that of a relay which polls. It is called before all others.
func (s *Store) FollowCursor() { s.polls = true }

// Stay makes the Store write only to the server of the session that polls, which pg.ServerSQL names. A pooler can lead to another server
// before the session knows. That one may lack rows which are published here, and give their positions to others: these
// would count as published.
func (s *Store) Stay(server string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.server = server
}

// stays is an error on another server. What follows in the same transaction is written to the same one.
func (s *Store) stays(ctx context.Context, conn *pgx.Conn) error {
	return sameServer(ctx, conn, s.server, "the server was restarted, or its address now points to another server", "no action is needed: the relay reconnects and continues")
}

// The aggregates of a table with marks can be divided into shares. Each share is a cursor of its own, with its own lease, checkpoint,
// quarantine and gaps. Its name tells which share it is, and of how many: walpost.poll.2of4.

// Shares are the names of the shares of a cursor. A cursor that is not divided is its only share.
func Shares(cursor string, of int) []string {
	if of <= 1 {
		return []string{cursor}
	}
	names := make([]string, of)
	for i := range names {
		names[i] = stored.ShareName(cursor, i+1, of)
	}
	return names
}

// ShareOf takes such a name apart. Any other name is share 1 of 1.
func ShareOf(name string) (cursor string, share, of int) { return stored.Source(name).Share() }

// ofOtherRelay is a condition: the checkpoint c is not that of $1, nor of another share of the same number.
var ofOtherRelay = `not ` + stored.SameRelaySQL("c.slot", "$1::text")

var unfinishedSQL = `
select coalesce(min(slot), '') from (
  select slot from walpost.quarantine where ` + openStates + ` union select slot from walpost.gap where closed_at is null) c
 where ` + stored.ShareCursorSQL("slot") + ` = $2 and ` + ofOtherRelay

// Unfinished names a share of the same cursor that has events in quarantine, or an open gap, from a time when the number of shares
// was another one. Empty: there is none.
func Unfinished(ctx context.Context, conn *pgx.Conn, name string) (other string, err error) {
	cursor, _, _ := ShareOf(name)
	err = conn.QueryRow(ctx, unfinishedSQL, name, cursor).Scan(&other)
	return other, noStore(err)
}

// CreateWorkers makes the table by which instances know of each other, so that each takes its part of the shares, and
// so that status can tell why one does not publish. The lease of a share decides who publishes it.
const CreateWorkers = `create table if not exists walpost.poll_worker (
  source   text not null,
  instance text not null,
  since    timestamptz not null default now(),
  seen_at  timestamptz not null default now(),
  host     text not null default '',
  topic    text not null default '',
  excluded boolean not null default false,
  troubles text not null default '',
  primary key (source, instance)
) with (fillfactor = 50)`

// GrantWorkers is what the relay's role needs of it.
func GrantWorkers(role string) string {
	return "grant select, insert, update, delete on walpost.poll_worker to " + role
}

// WorkerSilence is how long an instance counts as there after it has said so. It is shorter than a lease.
const WorkerSilence = 5 * time.Second

// Worker is what an instance says of itself.
type Worker struct {
	Instance string
	Host     string
	Topic    string             // its template
	Excluded bool               // it takes no share, because it has seen a rival
	Troubles map[string]Trouble // by share
}

// Trouble is why the relay of a share is not ready.
type Trouble struct {
	Reason string `json:"reason"`
	Detail string `json:"detail"`
	Hint   string `json:"hint"`
}

// Workers is what one instance knows of all.
type Workers struct {
	Count  int      // instances that divide the shares
	Place  int      // how many of them came before this one
	Owners []string // the instance that has the lease of each share; empty: none has
	// Rival is an instance that takes shares with another topic template, and did so first. Its Instance is empty where there is none.
	Rival Worker
}

const attendSQL = `
with gone as (delete from walpost.poll_worker where source = $1 and instance <> $2 and seen_at < now() - interval '1 hour'),
we as (insert into walpost.poll_worker (source, instance, host, topic, excluded, troubles) values ($1, $2, $5, $6, $7::boolean, $8)
       on conflict (source, instance) do update set seen_at = now(), excluded = $7::boolean, troubles = $8 returning since),
others as (select w.instance, w.host, w.topic, (w.since, w.instance) < (we.since, $2) as older from walpost.poll_worker w, we
            where w.source = $1 and w.instance <> $2 and not w.excluded and abs(extract(epoch from now() - w.seen_at)) < $4::integer)
select count(*) + 1, count(*) filter (where older),
       array(select coalesce((select owner from walpost.poll_cursor where source = name and ` + Leased + `), '')
               from unnest($3::text[]) with ordinality s (name, place) order by place),
       (select array[instance, host, topic] from others where topic <> $6 and (older or $7::boolean) order by instance limit 1)
  from others where topic = $6`

// Attend says that an instance is there. The first of the shares names those that work together.
func Attend(ctx context.Context, conn *pgx.Conn, shares []string, we Worker) (w Workers, err error) {
	troubles, _ := json.Marshal(we.Troubles) // of strings alone
	var rival []string
	err = pg.InTransaction(ctx, conn, func() error {
		return conn.QueryRow(ctx, attendSQL, shares[0], we.Instance, shares, int(WorkerSilence.Seconds()), ascii(we.Host), we.Topic, we.Excluded, ascii(string(logging.MaskJSON(troubles)))).
			Scan(&w.Count, &w.Place, &w.Owners, &rival)
	})
	if len(rival) == 3 {
		w.Rival = Worker{Instance: rival[0], Host: rival[1], Topic: rival[2]}
	}
	if err == nil && (w.Count < 1 || len(w.Owners) != len(shares)) {
		err = pg.WrongAnswer()
	}
	return w, err
}

// ascii gives a text that a database of any encoding takes.
func ascii(text string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, text)
}

// ReadWorker gives the host of an instance, and the troubles that it has told last.
func ReadWorker(ctx context.Context, conn *pgx.Conn, instance string) (w Worker, err error) {
	var troubles []byte
	if err = conn.QueryRow(ctx, "select instance, host, troubles from walpost.poll_worker where instance = $1", instance).Scan(&w.Instance, &w.Host, &troubles); err != nil {
		return w, err
	}
	err = json.Unmarshal(troubles, &w.Troubles)
	return w, err
}

// Name tells an operator which instance it is.
func (w Worker) Name() string {
	if w.Host == "" {
		return "instance " + w.Instance
	}
	return "instance " + w.Instance + " on " + w.Host
}

// Depart says that it is not there any more.
func Depart(ctx context.Context, conn *pgx.Conn, shares []string, instance string) error {
	return pg.InTransaction(ctx, conn, func() error {
		_, err := conn.Exec(ctx, "delete from walpost.poll_worker where source = $1 and instance = $2", shares[0], instance)
		return err
	})
}
