package slot

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// oldestVersion is the server_version_num of the oldest server supported.
const oldestVersion = 140000

// pg_current_wal_lsn is refused by a standby; case evaluates one branch only.
// It avoids pg_settings, each scan of which formats every setting: a start runs this several times.
const serverSQL = `
select current_setting('server_version_num')::int,
       pg_is_in_recovery(),
       (case when pg_is_in_recovery() then coalesce(pg_last_wal_replay_lsn(), '0/0') else pg_current_wal_lsn() end)::text,
       clock_timestamp(),
       pg_snapshot_xmin(pg_current_snapshot())::text, pg_snapshot_xmax(pg_current_snapshot())::text,
       nullif(pg_size_bytes(current_setting('max_slot_wal_keep_size')), -1),
       (select case when current_setting('archive_mode') <> 'off' and archived_count is not null
                    then last_failed_time is not null and (last_archived_time is null or last_failed_time > last_archived_time) end
          from pg_stat_archiver),
       pg_size_bytes(current_setting('wal_keep_size')),
       pg_size_bytes(current_setting('wal_segment_size')),
       coalesce(nullif(current_setting('idle_replication_slot_timeout', true), '0'), ''),
       current_setting('synchronous_standby_names') ~* '[*]|walpost/'`

// The archiver tries the oldest file again and again. Its name has the timeline, the upper half of
// the position, and the number in there.
const unarchivedSQL = `
select greatest(pg_wal_lsn_diff($1::pg_lsn, '0/0') - ('x' || substr(last_failed_wal, 9, 8))::bit(32)::bigint * 4294967296
       - ('x' || substr(last_failed_wal, 17, 8))::bit(32)::bigint * (select setting::bigint from pg_settings where name = 'wal_segment_size'), 0)::bigint
  from pg_stat_archiver where last_failed_wal ~ '^[0-9A-F]{24}'`

// A walsender that streams waits for its client in WalSenderWriteData; in
// ClientWrite it sends its last words.
// invalidation_reason, failover and synced exist from 17 on.
const slotSQL = `
select s.plugin, s.slot_type, s.database, s.temporary, s.two_phase, s.active, s.active_pid,
       a.application_name, host(a.client_addr), coalesce(a.wait_event = 'ClientWrite', false),
       coalesce((select sync_state in ('sync', 'quorum') from pg_stat_replication r where r.pid = s.active_pid), false),
       s.restart_lsn::text, s.confirmed_flush_lsn::text, s.wal_status, s.safe_wal_size,
       to_jsonb(s) ->> 'invalidation_reason', (to_jsonb(s) ->> 'failover')::bool, (to_jsonb(s) ->> 'synced')::bool
  from pg_replication_slots s left join pg_stat_activity a on a.pid = s.active_pid
 where s.slot_name = $1`

const otherSlotsSQL = `
select slot_name, restart_lsn::text as restart
  from pg_replication_slots where slot_name <> $1 and restart_lsn is not null order by restart_lsn limit 1`

const systemIDSQL = `select coalesce(system_identifier::text, '') from pg_control_system()`

// Every transaction with an xid, in any database, holds back the point from
// which a slot must be able to decode again. One that waits for a synchronous standby is not named: to end it
// would show a commit that no standby has.
const pinnerSQL = `
select pid, application, extract(epoch from age)::float8, gid, database from (
  select pid, coalesce(application_name, '') as application, clock_timestamp() - xact_start as age, '' as gid, coalesce(datname, '') as database
    from pg_stat_activity
   where backend_xid is not null and xact_start is not null and pid <> pg_backend_pid() and wait_event is distinct from 'SyncRep'
   union all
  select 0, '', clock_timestamp() - prepared, gid, database from pg_prepared_xacts
) holders order by age desc limit 1`

// pinnerAge is how old a transaction must be to be worth a mention.
const pinnerAge = 10 * time.Second

// Inspect asks PostgreSQL about a slot and what surrounds it. A slot that does
// not exist is no error: Info.Exists tells.
func Inspect(ctx context.Context, conn *pgx.Conn, name string) (*Info, error) {
	return inspectWith(ctx, conn, name, func(*pg.Batch) {})
}

// inspectWith is Inspect with further queries, which run last in the same round trip.
func inspectWith(ctx context.Context, conn *pgx.Conn, name string, addQueries func(*pg.Batch)) (*Info, error) {
	info := &Info{Name: name}
	var current string
	var otherRestart *string
	var b pg.Batch
	b.Add(serverSQL, nil, []any{
		&info.ServerVersion, &info.InRecovery, &current, &info.ServerTime, &info.OldestXID, &info.NextXID,
		&info.LimitBytes, &info.ArchiverFailed, &info.WALKeepBytes, &info.SegmentBytes, &info.IdleTimeout, &info.MayWaitForRelay,
	}, func() (err error) {
		info.CurrentLSN, err = pglogrepl.ParseLSN(current)
		return err
	})
	info.addSlotQuery(&b)
	b.Add(otherSlotsSQL, []any{name}, []any{&info.OtherSlot, &otherRestart}, func() (err error) {
		_, info.OtherSlotsMax, err = distance(otherRestart, info.CurrentLSN)
		return err
	})
	// If the server refuses this, the replication connection tells the same.
	b.Add(systemIDSQL, nil, []any{&info.SystemID}, nil)
	info.addTransactionQueries(&b, pinnerAge)
	addQueries(&b)
	if err := b.Inquire(ctx, conn); err != nil {
		return nil, catalog.Describe("query the server", err)
	}
	conn.PgConn().CustomData()[catalog.VersionKey] = info.ServerVersion
	if !info.InRecovery && !info.Active && info.position() > info.CurrentLSN {
		// CurrentLSN was read before the slot, which may have moved meanwhile.
		if err := conn.QueryRow(ctx, `select $1::pg_lsn > pg_current_wal_insert_lsn()`, info.position().String()).Scan(&info.BeyondWAL); err != nil {
			return nil, catalog.Describe("check slot "+strconv.Quote(name), err)
		}
	}
	if info.ArchiverFailed != nil && *info.ArchiverFailed {
		if err := pg.InquireRow(ctx, conn, unarchivedSQL, current).Scan(&info.UnarchivedBytes); err != nil && !errors.Is(err, pgx.ErrNoRows) {
			return nil, catalog.Describe("check WAL archiving", err)
		}
	}
	return info, nil
}

// FindOpenTransaction sets RestartPinner and Unaged. For a slot on a standby only a connection to the primary finds them.
func (i *Info) FindOpenTransaction(ctx context.Context, conn *pgx.Conn) (err error) {
	var b pg.Batch
	i.addTransactionQueries(&b, pinnerAge)
	if err = b.Inquire(ctx, conn); err != nil {
		return catalog.Describe("check open transactions", err)
	}
	return nil
}

// addSlotQuery reads the slot itself. An earlier query of the batch must set CurrentLSN.
func (i *Info) addSlotQuery(b *pg.Batch) {
	var plugin, database, application, address, restart, confirmed, status, cause *string
	b.Add(slotSQL, []any{i.Name}, []any{
		&plugin, &i.SlotType, &database, &i.Temporary, &i.TwoPhase, &i.Active, &i.ActivePID, &application, &address,
		&i.HolderEnding, &i.SyncStandby, &restart, &confirmed, &status, &i.SafeWALBytes, &cause, &i.Failover, &i.Synced,
	}, func() (err error) {
		i.Exists = true
		i.Plugin, i.Database = words.OrEmpty(plugin), words.OrEmpty(database)
		i.HolderApplication, i.HolderAddress = words.OrEmpty(application), words.OrEmpty(address)
		i.WALStatus, i.InvalidationCause = words.OrEmpty(status), words.OrEmpty(cause)
		if i.RestartLSN, i.RetainedBytes, err = distance(restart, i.CurrentLSN); err != nil {
			return err
		}
		i.ConfirmedFlushLSN, i.LagBytes, err = distance(confirmed, i.CurrentLSN)
		return err
	})
}

// distance parses an LSN and says how far it lags current. The slot was
// read after current and may have moved past it since.
func distance(lsn *string, current pglogrepl.LSN) (*pglogrepl.LSN, *int64, error) {
	if lsn == nil {
		return nil, nil, nil
	}
	at, err := pglogrepl.ParseLSN(*lsn)
	if err != nil {
		return nil, nil, err
	}
	return &at, new(max(int64(current)-int64(at), 0)), nil
}

// unagedSQL: without pg_read_all_stats a role sees the transaction ids of other roles, and not their times.
const unagedSQL = `select pid, coalesce(application_name, ''), coalesce(datname, '') from pg_stat_activity
 where backend_xid is not null and xact_start is null order by age(backend_xid) desc limit 1`

// addTransactionQueries sets RestartPinner to the oldest visible transaction with an xid, if that has reached
// minAge. It sets Unaged unless that transaction has reached pinnerAge.
func (i *Info) addTransactionQueries(b *pg.Batch, minAge time.Duration) {
	i.RestartPinner, i.Unaged = nil, nil
	var oldest, unaged Pinner
	var seconds float64
	b.Add(pinnerSQL, nil, []any{&oldest.PID, &oldest.Application, &seconds, &oldest.Prepared, &oldest.Database}, func() error {
		if oldest.Age = time.Duration(seconds * float64(time.Second)); oldest.Age >= minAge {
			i.RestartPinner = &oldest
		}
		return nil
	})
	b.Add(unagedSQL, nil, []any{&unaged.PID, &unaged.Application, &unaged.Database}, func() error {
		if i.RestartPinner == nil || i.RestartPinner.Age < pinnerAge {
			i.Unaged = &unaged
		}
		return nil
	})
}
