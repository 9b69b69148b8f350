package pg

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// Another program may answer at the server's address, and send without an end.

const (
	// greetingBytes is what a server may say until it has let us in, and has answered the first questions.
	greetingBytes = 1 << 20
	// messageBytes is the largest message of an ordinary connection: one with a row.
	messageBytes = 128 << 20
	// readBytes are read at once from an ordinary connection. The client library makes a system call for each 8 kB.
	readBytes = 64 << 10
)

// greeting reads what a server says, until it has said too much.
type greeting struct {
	io.Reader
	left int
	said []byte // of a message that is not complete
}

// Read implements io.Reader.
func (g *greeting) Read(p []byte) (int, error) {
	if g.left <= 0 {
		return 0, errors.New("the server sent more data during connection startup than PostgreSQL would")
	}
	n, err := g.Reader.Read(p[:min(len(p), g.left)])
	if g.left <= greetingBytes {
		if weak := g.hear(p[:n]); weak != nil {
			return 0, weak
		}
	}
	g.left -= n
	return n, err
}

// fewest is how often every PostgreSQL hashes a password for SCRAM, unless its
// administrator has set scram_iterations.
const fewest = 4096

// weakError is a server that wants a proof of the password from which that is soon guessed.
type weakError struct{ iterations int }

func (e *weakError) Error() string {
	return fmt.Sprintf("the server requests the password with only %d SCRAM iterations, which would let an impostor guess it", e.iterations)
}

// hear looks for that in the messages, which may come in pieces.
func (g *greeting) hear(p []byte) error {
	const sasl = 11 // AuthenticationSASLContinue
	for g.said = append(g.said, p...); len(g.said) >= 5; {
		size := 1 + int(binary.BigEndian.Uint32(g.said[1:]))
		if len(g.said) < size {
			break
		}
		message := g.said[:max(size, 5)]
		g.said = g.said[len(message):]
		if message[0] != 'R' || len(message) < 9 || binary.BigEndian.Uint32(message[5:]) != sasl {
			continue
		}
		_, text, _ := strings.Cut(string(message[9:]), ",i=")
		if n, err := strconv.Atoi(text); err == nil && n < fewest {
			return &weakError{n}
		}
	}
	return nil
}

// open connects. All that the server says counts as its greeting, until the caller calls begun.
func open(ctx context.Context, cfg *pgconn.Config, connect func(context.Context, *pgconn.Config) (*pgconn.PgConn, error)) (conn *pgconn.PgConn, begun func(), err error) {
	build, most := cfg.BuildFrontend, cfg.MaxProtocolMessageBodyLen
	var said *greeting // of the address that was tried last
	var arriving *notifyingReader
	cfg.MaxProtocolMessageBodyLen = greetingBytes
	cfg.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		if again, ok := r.(*greeting); ok { // the configuration is that of another connection
			return build(again, w)
		}
		if cfg.RuntimeParams["replication"] == "" {
			arriving = &notifyingReader{Reader: r}
			r = &freeing{Reader: bufio.NewReaderSize(arriving, readBytes)}
		}
		said = &greeting{Reader: r, left: greetingBytes}
		return build(said, w)
	}
	conn, err = connect(ctx, cfg)
	if err != nil {
		return nil, nil, err
	}
	conn.CustomData()[notifyingKey] = arriving
	if most == 0 || most == greetingBytes {
		most = messageBytes
	}
	return conn, func() {
		said.left = math.MaxInt
		conn.Frontend().SetMaxBodyLen(most)
	}, nil
}

// secretKept is for servers that have not proven who they are. They could use a password again
// that is sent in the clear, or as MD5.
const secretKept = "!password,!md5"

// keepSecret lets the password go to a server that has shown a certificate, or is on a socket
// of this machine. require_auth in the DSN decides for itself.
func keepSecret(cfg *pgconn.Config) {
	if cfg.RequireAuth != "" || cfg.Password == "" {
		return
	}
	for _, at := range attempts(cfg) {
		if !verified(at.TLSConfig) && !strings.HasPrefix(at.Host, "/") {
			cfg.RequireAuth = secretKept
			return
		}
	}
}

// verified is true for verify-full, and for verify-ca with sslrootcert. Without that file, verify-ca does not
// count, because what it checks depends on the version of pgx.
func verified(c *tls.Config) bool {
	return c != nil && (!c.InsecureSkipVerify || c.VerifyPeerCertificate != nil && c.RootCAs != nil)
}

// Unverified says whether a connection uses TLS without checking the server's certificate.
func Unverified(cfg *pgconn.Config) bool {
	return slices.ContainsFunc(attempts(cfg), func(at *pgconn.FallbackConfig) bool {
		return at.TLSConfig != nil && !verified(at.TLSConfig) && !isLocal(at.Host)
	})
}

// wantsSecret recognises a server that asked for what keepSecret does not let go.
func wantsSecret(err error) (what, hint string, ok bool) {
	text := err.Error()
	if !strings.Contains(text, fmt.Sprintf("%q", secretKept)) {
		return "", "", false
	}
	form := "as MD5"
	if strings.Contains(text, "requested password") {
		form = "in cleartext"
	}
	return "the server requests the password " + form + " without a verified certificate, so it could be an impostor",
		"set sslmode=verify-full and sslrootcert in --dsn, or configure the server for scram-sha-256. To accept the risk, set require_auth=password,md5 in --dsn", true
}

// isLocal says that nothing leaves this machine on the way to a host.
func isLocal(host string) bool {
	ip := net.ParseIP(host)
	return strings.HasPrefix(host, "/") || strings.EqualFold(host, "localhost") || ip != nil && ip.IsLoopback()
}
