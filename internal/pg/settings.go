package pg

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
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
// server connections were opened without it, so it exists only in a session that no other client shares.
const ownSession = "walpost.own_session"

// requireOwnSession fails in a shared session, which rolls back the settings that the same query has changed.
const requireOwnSession = "select pg_catalog.current_setting('" + ownSession + "')"

// begin applies the session's settings with the first query of a connection. The startup parameters are not enough:
// a proxy may drop them, as Neon's does. They are read when the connection opens, so callers can still change cfg.
func begin(cfg *pgconn.Config, shared, expires bool) {
	const applied = "walpost.settings"
	wanted := cfg.ValidateConnect
	cfg.ValidateConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		// A configuration taken from another connection still has that connection's hook, which must not undo this one.
		if conn.CustomData()[applied] == nil {
			conn.CustomData()[applied] = true
			statements := sessionSettings(cfg.RuntimeParams)
			if shared {
				statements = pooledSettings(conn)
			} else if expires {
				statements = append(statements, expireSQL)
			}
			if len(statements) > 0 {
				if err := applySettings(ctx, conn, statements); err != nil {
					return err
				}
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
func sessionSettings(parameters map[string]string) []string {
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
	return slices.Concat(own, others, []string{writable, committed, patient, requireOwnSession})
}

// pooledSettings restores the parameters without which no statement or result can be parsed, if the server reports that they
// were dropped. PgBouncer tracks them for each client. All other settings are in LocalSettings.
func pooledSettings(conn *pgconn.PgConn) (statements []string) {
	for name, usable := range map[string]string{"client_encoding": "UTF8", "DateStyle": "ISO", "standard_conforming_strings": "on"} {
		if reported := conn.ParameterStatus(name); reported != "" && !strings.HasPrefix(reported, usable) {
			statements = append(statements, "set "+name+" = "+QuoteLiteral(pinned[name]))
		}
	}
	return statements
}
