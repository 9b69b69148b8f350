package pg

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// A source is a function or view that walpost reads for information only. Managed services refuse some, and
// administrators revoke others.
type source struct {
	name    string
	probe   string // a query that fails if the server refuses the source
	pattern string // matches a use of the source in a statement
	standIn string // replaces the match, and yields null or no rows
}

// sources lists them all. A view's stand-in has the columns that walpost reads.
var sources = []source{
	function("pg_last_xact_replay_timestamp", "", "timestamptz"),
	function("pg_postmaster_start_time", "", "timestamptz"),
	function("pg_relation_size", "'pg_class'::regclass", "bigint"),
	function("pg_table_size", "'pg_class'::regclass", "bigint"),
	function("pg_stat_get_live_tuples", "0", "bigint"),
	function("pg_stat_get_tuples_inserted", "0", "bigint"),
	function("pg_stat_get_tuples_updated", "0", "bigint"),
	function("pg_stat_get_tuples_deleted", "0", "bigint"),
	{
		name: "pg_sequence_last_value", pattern: "pg_sequence_last_value" + arguments, standIn: "(case when (${1}) is null then null::bigint end)",
		probe: `select pg_sequence_last_value(oid) from pg_class
		         where case when relkind = 'S' and relpersistence = 'p' then has_sequence_privilege(oid, 'usage, select') end limit 1`,
	},
	// Only a standby evaluates this one, but a primary checks its privileges, too. A standby refuses the stand-in.
	{name: "pg_last_wal_replay_lsn", probe: "select pg_last_wal_replay_lsn()", pattern: `pg_last_wal_replay_lsn\(\)`, standIn: "pg_current_wal_lsn()"},
	{name: "pg_is_wal_replay_paused", probe: "select pg_is_wal_replay_paused() where pg_is_in_recovery()", pattern: `pg_is_wal_replay_paused\(\)`, standIn: "null::boolean"},
	{name: "pg_control_system", probe: "select pg_control_system()", pattern: `pg_control_system\(\)`, standIn: "(select null::bigint as system_identifier) unknown"},
	view("pg_stat_archiver", `null::bigint as archived_count, null::timestamptz as last_archived_time, null::text as last_failed_wal,
		null::timestamptz as last_failed_time, null::timestamptz as stats_reset`),
	view("pg_stat_bgwriter", "null::timestamptz as stats_reset"),
	view("pg_stat_database", "null::oid as datid, null::timestamptz as stats_reset where false"),
	view("pg_stat_replication_slots", "null::text as slot_name, null::bigint as total_txns, null::bigint as spill_bytes, "+
		"null::bigint as stream_bytes, null::timestamptz as stats_reset where false"),
	view("pg_stat_replication", "null::int as pid, null::text as sync_state where false"),
	view("pg_stat_activity", `null::int as pid, null::oid as datid, null::name as datname, null::oid as usesysid, null::name as usename,
		null::text as application_name, null::inet as client_addr, null::text as backend_type, null::xid as backend_xid, null::text as state, null::text as wait_event,
		null::timestamptz as xact_start, null::timestamptz as query_start, null::timestamptz as state_change where false`),
	view("pg_stat_progress_create_index", "null::int as pid, null::name as datname where false"),
	view("pg_prepared_xacts", "null::text as gid, null::timestamptz as prepared, null::name as database where false"),
	view("pg_db_role_setting", "null::oid as setdatabase, null::text[] as setconfig where false"),
}

// arguments matches an argument list with at most one more level of parentheses.
const arguments = `\(((?:[^()]|\([^()]*\))+)\)`

func function(name, probeArgument, result string) source {
	s := source{name: name, probe: "select " + name + "(" + probeArgument + ")", pattern: name + `\(\)`, standIn: "null::" + result}
	if probeArgument != "" { // the argument stays, because it may be the only use of a parameter
		s.pattern, s.standIn = name+arguments, "(case when (${1}) is null then null::"+result+" end)"
	}
	return s
}

// view describes a view that statements use without an alias, or with an alias of one letter.
func view(name, columns string) source {
	return source{name: name, probe: "select * from " + name + " limit 1", pattern: name + `\b( [a-z]\b)?`, standIn: "(select " + columns + ") unknown_" + name + "${1}"}
}

// without replaces the source in a statement.
func (s *source) without(sql string) string {
	if !strings.Contains(sql, s.name) {
		return sql
	}
	sql = regexp.MustCompile(`\b`+s.pattern).ReplaceAllString(sql, s.standIn)
	return regexp.MustCompile(`unknown_`+s.name+`( [a-z])\b`).ReplaceAllString(sql, "${1}") // the statement has its own alias
}

// refusedKey names the connection's list of the sources that its server has refused. Asking for them
// again and again would fill the server's log.
const refusedKey = "walpost.refused"

// Inquire runs a statement that uses sources. If the server refuses some of them, run gets the statement
// again with null in place of those functions and no information in those views, and complete is false. The caller must not
// take such a result as proof that something did not happen. A refusal does not abort the connection's transaction.
func Inquire(ctx context.Context, conn *pgx.Conn, sql string, run func(sql string) error) (complete bool, err error) {
	refused, _ := conn.PgConn().CustomData()[refusedKey].([]*source)
	reduced := sql
	for _, s := range refused {
		reduced = s.without(reduced)
	}
	err = Savepoint(ctx, conn, func() error { return run(reduced) })
	if !IsRefusal(err) {
		return reduced == sql, err
	}
	tried := reduced
	for i := range sources {
		s := &sources[i]
		without := s.without(reduced)
		if without == reduced {
			continue
		}
		answers, err := Answers(ctx, conn, s.probe)
		if err != nil {
			return false, err
		}
		if !answers {
			reduced, refused = without, append(slices.Clip(refused), s)
		}
	}
	if reduced == tried {
		return false, err // the statement needs what was refused
	}
	again := Savepoint(ctx, conn, func() error { return run(reduced) })
	if IsRefusal(again) {
		return false, fmt.Errorf("%w, after %w", again, err)
	}
	conn.PgConn().CustomData()[refusedKey] = refused
	return false, again
}

// InquireRow is Inquire for a query of one row, in which null and missing rows are read as "unknown".
func InquireRow(ctx context.Context, conn *pgx.Conn, sql string, args ...any) pgx.Row {
	return inquiry(func(dest []any) error {
		_, err := Inquire(ctx, conn, sql, func(sql string) error { return conn.QueryRow(ctx, sql, args...).Scan(dest...) })
		return err
	})
}

type inquiry func(dest []any) error

func (q inquiry) Scan(dest ...any) error { return q(dest) }

// Answers reports whether the server runs a query or refuses it.
func Answers(ctx context.Context, conn *pgx.Conn, sql string) (bool, error) {
	err := Savepoint(ctx, conn, func() error {
		_, err := conn.Exec(ctx, sql)
		return err
	})
	if IsRefusal(err) {
		return false, nil
	}
	return err == nil, err
}

// IsRefusal reports whether the server has rejected a statement and would do so again. Services differ in
// the SQLSTATE that they use for that, so any counts that is not about the session or the statement's syntax.
func IsRefusal(err error) bool {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	return ok && !IsPassing(err) && pe.SeverityUnlocalized != "FATAL" && pe.Code != pgerrcode.SyntaxError && pe.Code != pgerrcode.InFailedSQLTransaction
}

// Savepoint runs f so that its failure does not abort the transaction, if the connection is in one.
func Savepoint(ctx context.Context, conn *pgx.Conn, f func() error) error {
	if conn.PgConn().TxStatus() == 'I' {
		return f()
	}
	if _, err := conn.Exec(ctx, "savepoint optional"); err != nil {
		return err
	}
	err := f()
	if err != nil {
		_, _ = conn.Exec(ctx, "rollback to savepoint optional")
	}
	// Without the release, a subtransaction would write what follows, under another id than the transaction's.
	if _, failed := conn.Exec(ctx, "release savepoint optional"); err == nil {
		return failed
	}
	return err
}
