package pg

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
)

// pooled marks a configuration whose connections may lead to a pooler in transaction mode, such as
// PgBouncer. Between two transactions another client can have the session there. So nothing is set
// for longer than a transaction: the others would get it.
const pooled = "walpost.pooled"

// Pooled gives a DSN that mark.
func Pooled(dsn string) string {
	mark := pooled + "=on"
	switch {
	case !strings.Contains(dsn, "://"):
		return strings.TrimSpace(dsn + " " + mark)
	case strings.Contains(dsn, "?"):
		return dsn + "&" + mark
	}
	return dsn + "?" + mark
}

// IsPooled reports whether a configuration has the mark. That of an open connection has it in its tracer,
// because its parameters were sent to the server.
func IsPooled(cfg *pgx.ConnConfig) bool {
	tracer, _ := cfg.Tracer.(locks)
	return tracer.pooled || cfg.RuntimeParams[pooled] != ""
}

// Direct takes the mark away, for who needs a session of his own. A pooler refuses its settings.
func Direct(cfg *pgx.ConnConfig) *pgx.ConnConfig {
	if !IsPooled(cfg) {
		return cfg
	}
	cfg = cfg.Copy()
	delete(cfg.RuntimeParams, pooled)
	cfg.Tracer = nil
	return cfg
}

// CacheStatements returns settings whose sessions prepare their statements, unless the DSN forbids that. They suit a Direct session that
// repeats a few statements, which take longer to plan than to run. A statement that no longer fits its table fails once.
func CacheStatements(cfg *pgx.ConnConfig) *pgx.ConnConfig {
	cfg = cfg.Copy()
	if cfg.StatementCacheCapacity > 0 {
		cfg.DefaultQueryExecMode = pgx.QueryExecModeCacheStatement
	}
	return cfg
}

// followed are those of pinned that a pooler sets for each client.
var followed = []string{"client_encoding", "DateStyle", "TimeZone", "standard_conforming_strings"}

// LocalSettings is a query that gives the transaction in which it runs the settings that a connection
// of its own has. What it writes is durable, also on the standbys that the server waits for, and row
// security is an error instead of rows that are missing. Where this process is frozen, the server ends the transaction,
// which would keep the next instance from what it has locked.
const LocalSettings = `select set_config('search_path', 'pg_catalog, pg_temp', true), set_config('synchronous_commit', 'on', true),
 set_config('DateStyle', 'ISO, MDY', true), set_config('TimeZone', 'UTC', true),
 set_config('IntervalStyle', 'postgres', true), set_config('extra_float_digits', '1', true), set_config('bytea_output', 'hex', true),
 set_config('quote_all_identifiers', 'off', true), set_config('jit', 'off', true), set_config('row_security', 'off', true), set_config('lock_timeout', '2s', true),
 set_config('idle_in_transaction_session_timeout', '10s', true),
 case when current_setting('transaction_timeout', true) is not null then set_config('transaction_timeout', '0', true) end`

// PreferIndexScans makes the rest of a transaction use plain index scans, which stop at a LIMIT. The statistics of an outbox
// are no guide to its unpublished rows: they usually date from before a backlog, or from the middle of one.
const PreferIndexScans = "set local enable_seqscan = off; set local enable_bitmapscan = off"

// ServerSQL tells a server from all others, and from itself before a restart. A pooler can lead to another one at any time, as after a
// failover. It also keeps statements for the next one.
const ServerSQL = `(extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint::text`

// StartedSince reports whether the server that gave a result of ServerSQL was started after a time.
func StartedSince(server string, since time.Time) bool {
	micros, err := strconv.ParseInt(server, 10, 64)
	return err == nil && time.UnixMicro(micros).After(since)
}

// ReadCommitted is the first statement of a transaction whose statements see what was committed before each of them. Roles and
// databases can have another default. Then all of them see what the first one saw, and a table that was written anew since, as
// by ALTER TABLE, looks empty.
const ReadCommitted = "set transaction isolation level read committed"

// Writing is ReadCommitted for a transaction that writes, also where a role or a database is set to read-only transactions. A standby
// refuses it.
const Writing = ReadCommitted + ", read write"

// InTransaction runs f in one transaction with LocalSettings. On a standby f can read.
func InTransaction(ctx context.Context, conn *pgx.Conn, f func() error) error {
	settings := LocalSettings // it stays short, so that pg_stat_activity shows the statements that follow it
	if conn.PgConn().CustomData()[localSyntaxKey] != nil {
		settings = localSyntaxSQL + "; " + settings
	}
	_, err := conn.Exec(ctx, "begin; "+Writing+"; "+settings)
	if SQLState(err) == pgerrcode.FeatureNotSupported {
		_, err = conn.Exec(ctx, "rollback; begin; "+ReadCommitted+"; "+settings)
	}
	if err != nil {
		return err
	}
	if err := f(); err != nil {
		_, _ = conn.Exec(ctx, "rollback")
		return err
	}
	_, err = conn.Exec(ctx, "commit")
	return err
}
