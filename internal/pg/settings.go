package pg

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
)

// writable lets walpost keep its notes where a role or a database is set to read-only
// transactions, as before a move to another server. A standby stays read-only.
const writable = "set default_transaction_read_only = off"

// committed does for all transactions of a connection what ReadCommitted does for one.
const committed = "set default_transaction_isolation = 'read committed'"

// patient takes off the limits that an administrator has set for people's sessions. The server replays each
// transaction of the stream inside one of its own, and other connections wait between two looks. Servers
// before 14 and 17 do not know these settings, and refuse them as parameters of the connection.
const patient = `select set_config(name, '0', false) from unnest(array['idle_session_timeout', 'transaction_timeout']) name
 where current_setting(name, true) is not null`

// ownSession is a setting that a connection without the Pooled mark sends in the startup parameter options. A pooler's
// server connections were opened without it, so it is on only in a session that no other client shares. Behind a pooler in
// session mode that drops options, the user puts it into the DSN, and the first query sets it like any other parameter.
const ownSession = "walpost.own_session"

// requireOwnSession fails in a shared session, which rolls back the settings that the same query has changed. It reads
// a setting that does not exist unless ownSession is on: a session that a pooler has reset keeps the name, with an empty value.
const requireOwnSession = `select pg_catalog.current_setting(case when pg_catalog.current_setting('` + ownSession + `', true) = 'on'
  then '` + ownSession + `' else '` + ownSession + ` is not on' end)`

// begin applies the session's settings with the first query of a connection. The startup parameters are not enough:
// a proxy may drop them, as Neon's does. They are read when the connection opens, so callers can still change cfg.
func begin(cfg *pgconn.Config, shared, expires bool) {
	const applied = "walpost.settings"
	wanted := cfg.ValidateConnect
	cfg.ValidateConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		// A configuration taken from another connection still has that connection's hook, which must not undo this one.
		if conn.CustomData()[applied] == nil {
			conn.CustomData()[applied] = true
			var err error
			if shared {
				err = checkPooledSyntax(conn, cfg.User)
			} else {
				err = applySettings(ctx, conn, sessionSettings(cfg.RuntimeParams, expires))
			}
			if err != nil {
				return err
			}
		}
		if wanted == nil {
			return nil
		}
		return wanted(ctx, conn)
	}
}

// setIfPossible skips a parameter that only a proxy knows, or that an ordinary session cannot change.
const setIfPossible = `select set_config(n, v, false) from (values (%s, %s)) p (n, v)
 where (current_setting(n, true) is not null or strpos(n, '.') > 0) and not exists (select from pg_settings where lower(name) = lower(n) and context <> 'user')`

// sessionSettings repeats the startup parameters as statements, for a session that no other client shares.
func sessionSettings(parameters map[string]string, expires bool) []string {
	own, others := []string{SafePath}, []string(nil)
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		value := QuoteLiteral(parameters[name])
		switch {
		case slices.Contains([]string{"replication", "options", "application_name", "search_path"}, strings.ToLower(name)):
		case pinned[name] != "", slices.Contains([]string{"statement_timeout", "lock_timeout", "wal_sender_timeout", "client_min_messages"}, name):
			own = append(own, "set "+name+" = "+value)
		default:
			others = append(others, fmt.Sprintf(setIfPossible, QuoteLiteral(name), value))
		}
	}
	statements := slices.Concat(own, others, []string{writable, committed, patient, requireOwnSession})
	if expires {
		return append(statements, expireSQL)
	}
	return statements
}

// checkPooledSyntax refuses a Pooled connection on which texts or statements would be misread, because a proxy has dropped
// its startup parameters. Setting them could change a session that the application shares.
func checkPooledSyntax(conn *pgconn.PgConn, role string) error {
	for _, name := range []string{"client_encoding", "standard_conforming_strings"} {
		reported := conn.ParameterStatus(name)
		if reported == "" || reported == pinned[name] || reported == noEncoding && AnyBytes(conn) {
			continue
		}
		return &Error{
			Text: fmt.Sprintf("a pooler or proxy has dropped the startup parameter %s, which is %s in this session", name, reported),
			Fix: problem.If("only walpost uses this role", "run alter role %s set %s = %s, and restart the pooler", QuoteIdent(role), name, QuoteLiteral(pinned[name])).
				Or("Otherwise give walpost a role of its own, or use the direct endpoint of the server in --dsn"),
			Kind: errPermanent,
		}
	}
	return nil
}
