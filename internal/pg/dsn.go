package pg

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
)

const dsnHint = `write it as "postgres://user@host:5432/database?sslmode=verify-full" or "host=… dbname=… user=…"; ` +
	`in a URL, escape : / ? # @ of a password as %3A %2F %3F %23 %40`

// dsnFaults are the driver's words for what is wrong with a DSN. Only these are
// passed on: everything else in its errors may be a piece of the DSN, and a
// piece of a broken DSN may be a password.
var dsnFaults = []struct{ driver, ours, hint string }{
	{"invalid port", "the port is not a number", dsnHint},
	{"port numbers to", "the number of ports does not match the number of hosts", dsnHint},
	{"invalid connect_timeout", "connect_timeout is not a number of seconds", dsnHint},
	{"sslmode is invalid", "sslmode must be one of disable, allow, prefer, require, verify-ca, verify-full", dsnHint},
	{"unknown target_session_attrs", "target_session_attrs must be one of any, read-write, read-only, primary, standby, prefer-standby", dsnHint},
	{"failed to read service", "the service is not in the service file", dsnHint},
	{"unable to add CA to cert pool", "sslrootcert contains no certificate", dsnHint},
	{"unable to read CA file", "the sslrootcert file cannot be read", fileHint},
	{"failed to configure TLS", "its TLS settings are inconsistent", dsnHint},
}

// parameterName is what a run-time parameter can be called. Anything else in
// its place is a DSN that was split at the wrong character.
var parameterName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*(\.[A-Za-z_][A-Za-z0-9_$]*)?$`)

// hostName is a name, an address or the directory of a socket.
var hostName = regexp.MustCompile(`^(/.*|[\pL\pN._:%-]+)$`)

// ParseDSN reads a DSN in URL or keyword=value form. What it leaves out comes
// from libpq's PG* variables, the service file and the password file. The
// error never quotes the DSN. config.ParseDSN adds the client certificate.
func ParseDSN(dsn string) (*pgx.ConnConfig, error) {
	if scheme, _, ok := strings.Cut(dsn, "://"); ok && scheme != "postgres" && scheme != "postgresql" && !strings.ContainsAny(scheme, "= ") {
		return nil, BadDSN("it does not begin with postgres://", dsnHint)
	}
	cfg, err := pgx.ParseConfig(dsn)
	if err != nil {
		return nil, BadDSN(dsnFault(err))
	}
	maskPasswordTail(cfg)
	for name := range cfg.RuntimeParams {
		if !parameterName.MatchString(name) {
			return nil, BadDSN("it is neither a URL nor a list of keyword=value", dsnHint)
		}
	}
	// A password that was not escaped ends up in the host or the database; as
	// such it would be printed and looked up.
	for _, at := range attempts(&cfg.Config) {
		if !hostName.MatchString(at.Host) {
			return nil, BadDSN("a host name contains an invalid character", dsnHint)
		}
	}
	if strings.Contains(cfg.Database, "@") {
		return nil, BadDSN("the database name contains an @", dsnHint)
	}
	if cfg.Database == "" {
		cfg.Database = cfg.User // as the server would
	}
	// No prepared statements: they would outlive the table definitions they were
	// made for.
	cfg.DefaultQueryExecMode = pgx.QueryExecModeExec
	if cfg.ValidateConnect == nil && len(servers(&cfg.Config)) > 1 {
		// Of several hosts the primary is meant; the others are there for the
		// day after a switch-over.
		cfg.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsPrimary
	}
	return cfg, nil
}

// passwordTail finds the parameter after an unquoted password.
var passwordTail = regexp.MustCompile(`password\s*=\s*[^'\s&][^\s&]*[\s&]+([^\s&=]+)\s*=`)

// maskPasswordTail keeps the server from naming that parameter when it refuses the connection: it
// may be the end of a password with a space. All other parameters are named.
func maskPasswordTail(cfg *pgx.ConnConfig) {
	m := passwordTail.FindStringSubmatch(cfg.ConnString())
	if m == nil {
		return
	}
	if _, sent := cfg.RuntimeParams[m[1]]; !sent {
		return
	}
	keepOpen := cfg.OnPgError
	cfg.OnPgError = func(conn *pgconn.PgConn, e *pgconn.PgError) bool {
		if keepOpen(conn, e) && e.Code != pgerrcode.ProtocolViolation {
			return true
		}
		e.Message = scrub(e.Message, m[1])
		return false
	}
}

const fileHint = "make the file readable by walpost, or correct its path in the DSN or in the connector's database.ssl* settings"

// BadDSN returns the permanent error for a DSN that cannot be used.
func BadDSN(reason, hint string) error {
	return &Error{Text: "the DSN cannot be read: " + reason, Fix: problem.Plain(hint), Kind: errPermanent}
}

func dsnFault(err error) (reason, hint string) {
	// The DSN comes first in the driver's text, so the last match is the
	// driver's and not the DSN's.
	text, found := err.Error(), -1
	reason, hint = "it is neither a URL nor a list of keyword=value", dsnHint
	for _, f := range dsnFaults {
		if i := strings.LastIndex(text, f.driver); i > found {
			reason, hint, found = f.ours, f.hint, i
		}
	}
	return reason, hint
}

// Address names the server of a DSN, for people.
func Address(cfg *pgx.ConnConfig) string {
	return addresses(&cfg.Config)
}

func addresses(cfg *pgconn.Config) string { return strings.Join(servers(cfg), ", ") }

// servers lists the different addresses; sslmode=prefer has each twice.
func servers(cfg *pgconn.Config) []string {
	list := []string{address(cfg.Host, cfg.Port)}
	for _, f := range cfg.Fallbacks {
		if a := address(f.Host, f.Port); !slices.Contains(list, a) {
			list = append(list, a)
		}
	}
	return list
}

// notChosen recognises the driver's answers when target_session_attrs refuses a
// server.
func notChosen(err error) bool {
	return errors.Is(err, pgconn.ErrReadOnlyConnection) || errors.Is(err, pgconn.ErrStandbyConnection) ||
		errors.Is(err, pgconn.ErrPrimaryConnection) || errors.Is(err, pgconn.ErrReadWriteConnection)
}
