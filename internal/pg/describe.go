package pg

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"syscall"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walpost/walpost/internal/base/keystore"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// UseDirectEndpoint is the remedy for a pooler in front of a connection that needs its own session.
var UseDirectEndpoint = problem.Do("use the direct endpoint of the server in --dsn: replication and session settings do not work through a pooler")

// declareOwnSession is the remedy for a pooler that may give each client a session of its own.
var declareOwnSession = UseDirectEndpoint.Or("Only if the pooler is in session mode and forwards replication, add %s=on to the DSN instead", ownSession)

// NeedsOwnSession reports whether a connection has failed because a pooler is in front of the server.
func NeedsOwnSession(err error) bool {
	remedy := problem.RemedyOf(err)
	return remedy == UseDirectEndpoint || remedy == declareOwnSession
}

// Describe turns the error of a connection attempt, or of a connection that
// broke, into one that says what to do. An *Error is returned as it is.
func Describe(err error) *Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	if ce, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		return describeConnect(err, ce.Config, false)
	}
	if pe, ok := errors.AsType[*pgconn.PgError](err); ok {
		text, hint := describeServer(pe, nil)
		e := &Error{Text: "PostgreSQL: " + text, Fix: hint, Err: err}
		if !IsPassing(err) {
			e.Kind = errPermanent
		}
		return e
	}
	text, hint := describeNetwork(err)
	return &Error{Text: "the connection to PostgreSQL was lost: " + text, Fix: hint, Err: err}
}

// describeConnect leaves the driver's own error out of the chain, because that
// holds the configuration and with it the password. shared says that a pooler may
// be in between: see Pooled.
func describeConnect(err error, cfg *pgconn.Config, shared bool) *Error {
	if ce, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		err = ce.Unwrap()
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e // Hosts refused the server
	}
	misled := !shared && throughPooler(err)
	e := &Error{Err: err}
	if misled || !IsPassing(err) {
		e.Kind = errPermanent
	} else if !loginRefused(err) {
		e.Kind = ErrNoPrimary
	}
	var what string
	switch pe, ok := errors.AsType[*pgconn.PgError](err); {
	case misled:
		what = "a connection pooler answers instead of the server"
		e.Fix = UseDirectEndpoint
		if isSharedSession(err) {
			what += `: the startup parameter "options" did not reach PostgreSQL`
			e.Fix = declareOwnSession
		} else if ok {
			what += ": " + pe.Message
		}
	case ok:
		what, e.Fix = describeServer(pe, cfg)
		if refusedByPooler(err) {
			e.Fix = problem.Do("remove that parameter from --dsn, or add it to PgBouncer's ignore_startup_parameters")
		}
	default:
		what, e.Fix = describeNetwork(err)
	}
	tails := userTails(cfg.User)
	if masked := scrub(e.Hint(), tails...); masked != e.Hint() {
		e.Fix = problem.Plain(masked)
	}
	e.Text = scrub("connect to PostgreSQL at "+addresses(cfg)+": "+scrub(what, tails...), cfg.Password)
	e.Err = &scrubbed{err: err, secrets: append(tails, cfg.Password)}
	return e
}

// userTails is what may be a password in the name of a role, as with user%3Apassword in a URL. It comes as it
// is, as it is in quotes, and as the server cuts it off.
func userTails(user string) []string {
	const longestName = 63
	i := strings.IndexAny(user, ":;=")
	if i < 0 {
		return nil
	}
	return []string{user[i:], strings.ReplaceAll(user[i:], `"`, `""`), user[i:min(len(user), max(longestName, i+1))]}
}

var ownSequence = regexp.MustCompile(`\b(gap|quarantine|operator_log)_id_seq\b`)

func describeServer(pe *pgconn.PgError, cfg *pgconn.Config) (what string, hint *problem.Remedy) {
	what = fmt.Sprintf("%s (SQLSTATE %s)", pe.Message, pe.Code)
	user, database := "the role", "the database"
	if cfg != nil {
		user, database = QuoteIdent(cfg.User), QuoteIdent(cfg.Database)
	}
	switch pe.Code {
	case pgerrcode.InvalidPassword:
		hint = problem.Plain(cmp.Or(pe.Hint, "check the password of role "+user+" in --dsn, WALPOST_DSN (or _FILE), PGPASSWORD or the password file"))
	case pgerrcode.InvalidAuthorizationSpecification:
		hint = problem.Plain(cmp.Or(pe.Hint, describeRefusal(pe.Message, user, database)))
	case pgerrcode.InvalidCatalogName:
		hint = problem.Do("name an existing database in --dsn, or create it: create database %s", database)
	case pgerrcode.InsufficientPrivilege:
		switch {
		case IsPluginRefused(pe):
			hint = problem.Plain(pluginHint)
		case strings.Contains(strings.ReplaceAll(strings.ToLower(pe.Message), " ", ""), "walsender"):
			hint = grantReplication(user)
		case pe.Routine == "CheckSlotPermissions", pe.Routine == "check_permissions":
			hint = problem.Do(`give REPLICATION to the role that "select current_user" shows with this --dsn; it can be the login's default role`)
		case strings.Contains(pe.Message, "row-level security"):
			hint = problem.Do("the role in --dsn must see all rows: alter role ... bypassrls, or run the relay as the table's owner")
		case cfg == nil: // it could connect
			hint = problem.Do("%q grants the privileges that the relay needs", walpost.InitGrantRelay)
		default:
			hint = problem.Do("grant connect on database %s to %s", database, user)
		}
	case pgerrcode.TooManyConnections:
		if strings.Contains(pe.Message, "max_wal_senders") || strings.Contains(pe.Message, "standby connections") {
			hint = problem.Do("raise max_wal_senders and restart the server, or stop an unneeded replication client")
		} else {
			hint = problem.Do("raise max_connections, or the connection limit of the role or database, or close connections that are not needed; "+
				"%q with an administrator's --dsn shows whose they are", walpost.Status)
		}
	case pgerrcode.SequenceGeneratorLimitExceeded:
		if m := ownSequence.FindStringSubmatch(pe.Message); m != nil {
			hint = problem.Do("the sequence was set to its maximum, so reset it as the owner of schema walpost: select setval('walpost.%s', "+
				"coalesce(max(id), 1)) from walpost.%s", m[0], m[1])
		}
	case pgerrcode.LockNotAvailable:
		hint = problem.Plain(cmp.Or(pe.Hint, "wait until the other session has ended its transaction; to find it: select pid, relation::regclass, mode, granted from pg_locks where mode <> 'AccessShareLock'"))
	case pgerrcode.DiskFull:
		hint = problem.Do(`free or add disk space on the server, but delete nothing in pg_wal; see "The disk is full" in docs/troubleshooting.md`)
	case pgerrcode.OutOfMemory:
		hint = problem.Plain(cmp.Or(pe.Hint, "check the server's memory, and its log for the allocation that failed"))
	case pgerrcode.CannotConnectNow:
		hint = problem.Do("wait until the server has started, or until it accepts connections again")
	case pgerrcode.AdminShutdown, pgerrcode.CrashShutdown:
		hint = problem.Do("the server shut down or an administrator terminated the connection; check that the server is running")
	case pgerrcode.UndefinedObject, pgerrcode.InvalidParameterValue:
		if strings.Contains(pe.Message, "parameter") {
			hint = problem.Do("remove the unrecognized parameter from --dsn; a password that contains a space must be in single quotes")
		}
	}
	return what, hint
}

// grantReplication returns how to let a role, whose name is quoted, open replication connections.
func grantReplication(role string) *problem.Remedy {
	return problem.SQL("alter role " + role + " replication").Or("on a managed service grant the provider's replication role instead")
}

func describeRefusal(message, user, database string) string {
	if strings.Contains(message, "is not permitted to log in") {
		return "alter role " + user + " login"
	}
	if !strings.Contains(message, "pg_hba.conf") {
		return "check role " + user + ": it must exist, and pg_hba.conf must allow it to use this authentication method"
	}
	line := "add to the server's pg_hba.conf, and reload it: hostssl " + database + " " + user + " <client address>/32 scram-sha-256"
	if strings.Contains(message, "no encryption") || strings.Contains(message, "SSL off") {
		return "the server may accept only TLS connections: set sslmode=require; or " + line
	}
	return line
}

func describeNetwork(err error) (what string, hint *problem.Remedy) {
	if what, hint, ok := wantsSecret(err); ok {
		return what, problem.Plain(hint)
	}
	if weak, ok := errors.AsType[*weakError](err); ok {
		return weak.Error(), problem.If("this is the intended server", "set its scram_iterations to 4096 or more, and set the role's password again")
	}
	if long, ok := errors.AsType[*pgproto3.ExceededMaxBodyLenErr](err); ok {
		return fmt.Sprintf("received a message of %d bytes, which exceeds the limit of %d", long.ActualBodyLen, long.MaxExpectedBodyLen),
			problem.Do("check for a row of that size")
	}
	if what, hint, ok := refusedLogin(err); ok {
		return what, problem.Plain(hint)
	}
	// sslmode=prefer tries twice, and the second error is the one that counts.
	if !isNetwork(err) {
		if strings.Contains(err.Error(), "server refused TLS connection") { // pgx has no type for it
			return "the server refused TLS", problem.Do("enable TLS on the server (ssl=on), or set sslmode=disable on a trusted network")
		}
		switch what := tlsFault(err); {
		case strings.Contains(what, expiredAlert):
			return what, problem.Do("renew the client certificate in sslcert; a running relay rereads it")
		case IsExpired(err):
			return what, problem.Do("renew the server's certificate and reload PostgreSQL, or renew the CA in sslrootcert").
				Or("if both are valid, correct this machine's clock")
		case strings.Contains(what, "remote error") && strings.Contains(what, "certificate"):
			return what, problem.Do("set sslcert and sslkey to a client certificate from a CA in the server's ssl_ca_file")
		case strings.Contains(err.Error(), "verify-ca without a root certificate"): // pgx has no type for it
			return what, problem.Do("set sslrootcert (or PGSSLROOTCERT) to the file of the CA certificate: without one, verify-ca also checks the host name")
		case keystore.LacksHostnames(err):
			return what, problem.Do("the server's certificate has no subject alternative names: set sslmode=verify-ca, with the server's CA in sslrootcert").
				Or("or reissue the certificate with such names")
		case what != "":
			return what, problem.Do("set sslrootcert (or PGSSLROOTCERT) to the CA certificate, and use a host name that matches the server's certificate")
		}
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		if dns.IsNotFound {
			return fmt.Sprintf("no such host %q", dns.Name), problem.Do("check the host in --dsn and the name server")
		}
		return fmt.Sprintf("looking up host %q: %s", dns.Name, dns.Err), problem.Do("check the host in --dsn and the name server")
	}
	switch {
	case (errors.Is(err, pgconn.ErrStandbyConnection) || errors.Is(err, pgconn.ErrReadOnlyConnection)) && (isNetwork(err) || isTimeout(err)): // of several hosts
		return "a standby responds, but no primary does",
			problem.Do("during a failover, wait for a standby to be promoted").
				Else("Otherwise start the primary, but never while a promoted standby is running")
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused", problem.Do("start the server, or check host and port in --dsn and listen_addresses of the server")
	case errors.Is(err, syscall.ENOENT):
		return "the Unix socket does not exist", problem.Do("start the server, or give a host in --dsn: without one the local socket is tried")
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return "no route to the host", problem.Do("check host in --dsn, routes and firewalls")
	case notChosen(err):
		return "no listed server matches target_session_attrs", problem.Do("name the primary, or all hosts of the cluster, in --dsn").
			Or("If it requires a standby and none is left: %s", toPrimary)
	case errors.Is(err, context.Canceled):
		return "cancelled", nil
	case errors.Is(err, context.DeadlineExceeded), isTimeout(err):
		return "timed out waiting for a response", problem.Do("check the host and port in --dsn, and any firewalls; to wait longer, raise connect_timeout in --dsn")
	case isNetwork(err):
		return "the connection was closed", problem.Do("check that PostgreSQL is listening at that address, and check the server log")
	}
	return oneLine(err.Error()), problem.Do("check --dsn and the server log")
}

func isTimeout(err error) bool {
	ne, ok := errors.AsType[net.Error](err)
	return ok && ne.Timeout()
}

// refusedLogin recognises a login that the driver has ended, because the server did not prove enough. The error
// may have a line for another attempt as well, as for TLS with sslmode=prefer. That one is not the reason.
func refusedLogin(err error) (what, hint string, ok bool) {
	const check = "check that the host and port in --dsn point to the intended server"
	for line := range strings.Lines(err.Error()) {
		for _, refusal := range []struct{ mark, hint string }{
			{"require_auth check failed", check + "; if they do, configure its pg_hba.conf with a method that require_auth allows"},
			{"channel binding required", check + "; if they do, enable TLS on the server (ssl=on) and use scram-sha-256 in its pg_hba.conf"},
			{"SCRAM iteration count from server too high", check + "; if they do, lower scram_iterations there, and set the role's password again"},
			{"invalid SCRAM", check},
		} {
			if i := strings.Index(line, refusal.mark); i >= 0 {
				return "walpost refuses this login: " + oneLine(strings.TrimSpace(line[i:])), refusal.hint, true
			}
		}
	}
	return "", "", false
}

// expiredAlert is how a server refuses an expired client certificate. crypto/tls exports no type for it.
const expiredAlert = "tls: expired certificate"

// IsTLS reports whether a connection failed in the TLS handshake.
func IsTLS(err error) bool { return SQLState(err) == "" && !isNetwork(err) && tlsFault(err) != "" }

// IsExpired reports whether a TLS handshake failed because either side's certificate is outside its validity period.
func IsExpired(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return IsTLS(err) && (ok && invalid.Reason == x509.Expired || strings.Contains(tlsFault(err), expiredAlert))
}

// tlsFault describes a failed TLS handshake in err's chain, or returns "".
func tlsFault(err error) string {
	for e := err; e != nil; {
		switch fault := e.(type) {
		case x509.UnknownAuthorityError, x509.HostnameError, x509.CertificateInvalidError, *tls.CertificateVerificationError, tls.RecordHeaderError:
			return "TLS: " + oneLine(fault.Error())
		}
		if ne, ok := e.(net.Error); ok && isTLSAlert(ne) {
			return "TLS: " + oneLine(ne.Error())
		}
		switch u := e.(type) {
		case interface{ Unwrap() error }:
			e = u.Unwrap()
		case interface{ Unwrap() []error }:
			for _, inner := range u.Unwrap() {
				if text := tlsFault(inner); text != "" {
					return text
				}
			}
			return ""
		default:
			return ""
		}
	}
	return ""
}

// isTLSAlert says whether err is the other side's refusal inside the TLS
// handshake, which crypto/tls dresses up as a network error.
func isTLSAlert(err net.Error) bool {
	op, ok := err.(*net.OpError)
	return ok && (op.Op == "remote error" || op.Op == "local error")
}

// scrubbed is a cause without the secrets in its text.
type scrubbed struct {
	err     error
	secrets []string
}

func (s *scrubbed) Error() string { return scrub(oneLine(s.err.Error()), s.secrets...) }
func (s *scrubbed) Unwrap() error { return s.err }

// scrub takes secrets out of a text that the server or a library has made. One shorter
// than four characters is left: it would be found in ordinary words, and no
// text above is made of it.
func scrub(text string, secrets ...string) string {
	for _, secret := range secrets {
		if len(secret) >= 4 {
			text = strings.ReplaceAll(text, secret, "********")
		}
	}
	return text
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
