package pg

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
)

// Why a token is not sent, and what to do about it.
const (
	UnverifiedText = "a database token is sent only over verified TLS, and the DSN allows a connection without it"
	UnverifiedHint = "set sslmode=verify-full in the DSN, and name the provider's certificate authority in sslrootcert or PGSSLROOTCERT"
)

// errNoToken is the cause of an error that passes when the token service is back.
var errNoToken = errors.New("the token service is unavailable")

// Tokens is a source of short-lived passwords.
type Tokens struct {
	// Token returns the password for a role at host:port. An error is permanent
	// unless it has a method Passing() bool that returns true.
	Token func(ctx context.Context, address, user string) (string, error)
	// Refused is called when the server refuses a login, and returns the hint for that error.
	Refused func() string
}

// WithTokens makes every connection with cfg, or with a copy of it, log in with a current token.
func WithTokens(cfg *pgx.ConnConfig, tokens Tokens) *pgx.ConnConfig {
	cfg = cfg.Copy()
	cfg.AfterNetConnect = tokens.setPassword
	onError := cfg.OnPgError
	cfg.OnPgError = func(conn *pgconn.PgConn, err *pgconn.PgError) bool {
		if strings.HasPrefix(err.Code, "28") && err.Severity != "ERROR" { // invalid authorization, at login
			err.Hint = "the login used a token: " + tokens.Refused()
		}
		return onError == nil || onError(conn, err)
	}
	return cfg
}

// setPassword runs for each address that is tried, before the login. cfg is that connection's own copy.
func (t Tokens) setPassword(ctx context.Context, cfg *pgconn.Config, conn net.Conn) (net.Conn, error) {
	if conn == nil { // see renew
		return nil, nil
	}
	secure, ok := conn.(*tls.Conn)
	if !ok || !Verified(cfg) {
		return conn, &Error{Text: UnverifiedText, Fix: problem.Plain(UnverifiedHint), Kind: errPermanent}
	}
	if err := secure.HandshakeContext(ctx); err != nil {
		return conn, err
	}
	token, err := t.Token(ctx, dialed(cfg, secure), cfg.User)
	if errors.Is(err, context.Canceled) {
		return conn, err
	}
	if err != nil {
		e := &Error{Text: "log in to PostgreSQL at " + addresses(cfg) + ": " + err.Error(), Fix: problem.RemedyOf(err), Err: errNoToken}
		var kind problem.Classified
		if !errors.As(err, &kind) || !kind.Passing() {
			e.Kind = errPermanent
		}
		return conn, e
	}
	cfg.Password = token
	return conn, nil
}

// dialed returns the server of conn as the DSN names it. An RDS token is signed for that address.
func dialed(cfg *pgconn.Config, conn *tls.Conn) string {
	if all := servers(cfg); len(all) == 1 {
		return all[0]
	}
	ip, port, _ := net.SplitHostPort(conn.RemoteAddr().String())
	return net.JoinHostPort(cmp.Or(conn.ConnectionState().ServerName, ip), port)
}

// Verified says whether every connection with cfg uses TLS and checks the server's certificate.
func Verified(cfg *pgconn.Config) bool {
	return !slices.ContainsFunc(attempts(cfg), func(at *pgconn.FallbackConfig) bool { return !verified(at.TLSConfig) })
}
