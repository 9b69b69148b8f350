package pg

import (
	"context"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// What holds where the DSN says nothing.
const (
	connectTimeout   = 10 * time.Second
	statementTimeout = "10s"
	lockTimeout      = "5s" // below statementTimeout, so that the error tells of the lock
)

// pinned decides how SQL is parsed, and the text form of names and values. Roles, databases and the
// configuration file can all change it; a header must not change with them.
var pinned = map[string]string{
	"client_encoding":    "UTF8",
	"DateStyle":          "ISO, MDY",
	"IntervalStyle":      "postgres",
	"TimeZone":           "UTC",
	"extra_float_digits": "1", // any value above 0 gives the shortest exact form
	"bytea_output":       "hex",
	"jit":                "off", // a question to the catalogue can take seconds to compile

	"standard_conforming_strings": "on",
	"array_nulls":                 "on",
	"transform_null_equals":       "off",
	"quote_all_identifiers":       "off", // the results of format_type and pg_get_expr are compared
	"xmloption":                   "content",
}

// SafePath is where the server looks for names without a schema, on every connection. A role that may create
// in another schema could put a function there that the server prefers to its own. It would run with our
// rights. Up to PostgreSQL 14, every role may create in public. pg_temp is searched first unless it is named.
const SafePath = "set search_path = pg_catalog, pg_temp"

// OwnPath is for statements that users have written for their own tables: the connection has
// the search_path of DSN, role and database then, until SafePath.
const OwnPath = "reset search_path"

// Connect opens an ordinary connection. application is its application_name.
// An error is an *Error.
func Connect(ctx context.Context, cfg *pgx.ConnConfig, application string) (*pgx.Conn, error) {
	shared := IsPooled(cfg)
	checks := []string{sessionSQL, SchemaOwners + powerful}
	if cfg.ValidateConnect != nil { // see session.check
		checks = append(checks, identitySQL)
	}
	ctx = withChecks(ctx, checks...)
	cfg = Prepared(cfg, application)
	if shared {
		cfg.DialFunc = dialPooled
	} else {
		SetDefault(&cfg.Config, "statement_timeout", statementTimeout)
		SetDefault(&cfg.Config, "lock_timeout", lockTimeout)
	}
	cfg.Tracer = locks{pooled: shared}
	var conn *pgx.Conn
	_, begun, err := open(ctx, &cfg.Config, func(ctx context.Context, _ *pgconn.Config) (_ *pgconn.PgConn, err error) {
		if conn, err = pgx.ConnectConfig(ctx, cfg); err != nil {
			return nil, err
		}
		return conn.PgConn(), nil
	})
	if err != nil {
		return nil, describeConnect(err, &cfg.Config, shared)
	}
	if err := inspectSession(ctx, conn.PgConn()); err != nil {
		_ = conn.Close(context.WithoutCancel(ctx))
		return nil, Describe(err)
	}
	if err := noStrangers(ctx, conn.PgConn(), SchemaOwners+powerful); err != nil {
		_ = conn.Close(context.WithoutCancel(ctx))
		return nil, err
	}
	begun()
	if AnyBytes(conn.PgConn()) {
		if _, err := conn.Exec(ctx, "set client_encoding = "+noEncoding); err != nil {
			_ = conn.Close(context.WithoutCancel(ctx))
			return nil, Describe(err)
		}
	}
	return conn, nil
}

// noEncoding is that of a database which takes any bytes as text. With another one for
// the client, the server refuses to send what is not valid there.
const noEncoding = "SQL_ASCII"

// AnyBytes says whether the database has no encoding.
func AnyBytes(conn *pgconn.PgConn) bool { return conn.ParameterStatus("server_encoding") == noEncoding }

// TakeAnyBytes makes a replication connection take what such a database has.
func TakeAnyBytes(cfg *pgconn.Config) { set(cfg.RuntimeParams, "client_encoding", noEncoding) }

// ReplicationConfig makes the configuration of a logical replication
// connection. wal_sender_timeout is left to the caller.
func ReplicationConfig(cfg *pgx.ConnConfig, application string) *pgconn.Config {
	repl := cfg.Config.Copy()
	prepare(repl, application, false) // no pooler shares a replication session
	repl.RuntimeParams["replication"] = "database"
	// A role's statement_timeout must not end what is meant to run for ever.
	repl.RuntimeParams["statement_timeout"] = "0"
	// From 18 on the server only warns that it leaves rows out. A role may have
	// warnings turned off, but a relay needs them.
	set(repl.RuntimeParams, "client_min_messages", "warning")
	return repl
}

// ConnectReplication opens a connection with what ReplicationConfig made. An
// error is an *Error.
func ConnectReplication(ctx context.Context, cfg *pgconn.Config) (*pgconn.PgConn, error) {
	return connectReplication(withChecks(ctx, identitySQL), cfg)
}

func connectReplication(ctx context.Context, cfg *pgconn.Config) (*pgconn.PgConn, error) {
	cfg = cfg.Copy()
	conn, begun, err := open(ctx, cfg, pgconn.ConnectConfig)
	if err != nil {
		return nil, describeConnect(err, cfg, false)
	}
	begun()
	return conn, nil
}

// Prepared is the configuration for a pool, which opens its connections without Connect.
func Prepared(cfg *pgx.ConnConfig, application string) *pgx.ConnConfig {
	cfg = cfg.Copy()
	prepare(&cfg.Config, application, IsPooled(cfg))
	return cfg
}

func prepare(cfg *pgconn.Config, application string, shared bool) {
	_, expires := cfg.RuntimeParams[expiring]
	delete(cfg.RuntimeParams, expiring)
	delete(cfg.RuntimeParams, pooled)
	renew(cfg)
	keepSecret(cfg)
	begin(cfg, shared, expires)
	if cfg.ConnectTimeout == 0 {
		cfg.ConnectTimeout = connectTimeout
	}
	if cfg.RuntimeParams == nil {
		cfg.RuntimeParams = map[string]string{}
	}
	cfg.DialFunc = dial
	for name, value := range pinned {
		if !shared || slices.Contains(followed, name) {
			set(cfg.RuntimeParams, name, value)
		}
	}
	if !shared && !strings.Contains(cfg.RuntimeParams["options"], ownSession) { // a connection's Config already has it
		cfg.RuntimeParams["options"] = strings.TrimSpace("-c " + ownSession + "=on " + cfg.RuntimeParams["options"])
	}
	cfg.RuntimeParams["application_name"] = application
}

// SetDefault sets a parameter unless the DSN does, by its name or in options.
func SetDefault(cfg *pgconn.Config, name, value string) {
	if _, given := cfg.RuntimeParams[name]; !given && !strings.Contains(cfg.RuntimeParams["options"], name) {
		cfg.RuntimeParams[name] = value
	}
}

// set replaces what the DSN says, in whatever case it writes the name. A
// parameter wins over the one named options, over the role and the database.
func set(parameters map[string]string, name, value string) {
	maps.DeleteFunc(parameters, func(other, _ string) bool { return strings.EqualFold(other, name) })
	parameters[name] = value
}

func address(host string, port uint16) string {
	if strings.HasPrefix(host, "/") {
		return host + ":" + strconv.Itoa(int(port))
	}
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}
