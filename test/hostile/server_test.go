package hostile

import (
	"bytes"
	"crypto/tls"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/certs"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestEndlessRows: a false PostgreSQL lets the relay in, and answers one of its first questions with rows without end.
func TestEndlessRows(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	for question, addresses := range map[string]int{
		"nspowner":                 1, // who owns walpost's schema
		"pg_postmaster_start_time": 2, // which of the servers it is
	} {
		r := newRig(t)
		var hosts []string
		for range addresses {
			hosts = append(hosts, falseServer(t, func(conn net.Conn) { sendRows(conn, question) }))
		}
		r.dsn = "postgres://relay@" + strings.Join(hosts, ",") + "/app?sslmode=disable"
		r.start()
		testkit.Await(t, "a word of the answer to "+question, func() bool {
			return r.peak() > most || strings.Contains(r.relay.Log(), "more data during connection startup")
		})
		r.measure()
		r.kill()
	}
}

// TestFalseServerGetsNoPassword: a false PostgreSQL asks for the password in the clear or as MD5, without TLS or with a
// certificate of its own.
func TestFalseServerGetsNoPassword(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	pair, err := certs.Write(t.TempDir(), "relay")
	must.OK(t, err)
	cert, err := tls.LoadX509KeyPair(pair.ServerCert, pair.ServerKey)
	must.OK(t, err)
	const password = "nobody-gets-this"
	binary := testkit.Program(t, "cmd/walpost")
	for _, test := range []struct {
		options  string
		question pgproto3.BackendMessage
		given    bool
	}{
		{"sslmode=prefer", &pgproto3.AuthenticationCleartextPassword{}, false},
		{"sslmode=prefer", &pgproto3.AuthenticationMD5Password{}, false},
		{"sslmode=require", &pgproto3.AuthenticationCleartextPassword{}, false},
		{"sslmode=verify-full&sslrootcert=" + pair.CA, &pgproto3.AuthenticationCleartextPassword{}, true},
	} {
		var given atomic.Bool
		address := falseServer(t, func(conn net.Conn) {
			backend := pgproto3.NewBackend(conn, conn)
			first, _ := backend.ReceiveStartupMessage()
			if _, wantsTLS := first.(*pgproto3.SSLRequest); wantsTLS && test.options == "sslmode=prefer" {
				_, _ = conn.Write([]byte{'N'})
				return // the client comes again without it
			} else if wantsTLS {
				_, _ = conn.Write([]byte{'S'})
				conn = tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{cert}})
				backend = pgproto3.NewBackend(conn, conn)
				_, _ = backend.ReceiveStartupMessage()
			}
			backend.Send(test.question)
			_, _ = backend.Flush(), backend.SetAuthType(pgproto3.AuthTypeCleartextPassword)
			answer, _ := backend.Receive()
			if _, is := answer.(*pgproto3.PasswordMessage); is {
				given.Store(true)
			}
		})
		_, port, _ := net.SplitHostPort(address)
		r := &rig{t: t, binary: binary, name: "hostile", brokers: []string{"127.0.0.1:1"}}
		r.dsn = "postgres://relay:" + password + "@localhost:" + port + "/app?" + test.options
		r.start()
		if test.given {
			testkit.Await(t, "the password at a server that is verified", given.Load)
		} else {
			r.said("the server requests the password")
		}
		r.said("can read the password in --dsn")
		r.kill()
		if given.Load() != test.given || strings.Contains(r.relay.Log(), password) {
			t.Errorf("%s, %T: the password was given: %t; or it is in the log", test.options, test.question, given.Load())
		}
	}
}

// falseServer gives the address of one that speaks so with each client.
func falseServer(t *testing.T, speak func(net.Conn)) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			serving.Go(func() {
				defer conn.Close()
				speak(conn)
			})
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
	return listener.Addr().String()
}

// sendRows answers a query with that word. It stops after 200 MB, so that a relay which takes them all does not fill the machine.
func sendRows(conn net.Conn, word string) {
	backend := pgproto3.NewBackend(conn, conn)
	_, _ = backend.ReceiveStartupMessage()
	backend.Send(&pgproto3.AuthenticationOk{})
	for {
		backend.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		_ = backend.Flush()
		message, _ := backend.Receive()
		query, ok := message.(*pgproto3.Query)
		if !ok {
			return
		}
		if strings.Contains(query.String, word) {
			break
		}
		if strings.HasPrefix(strings.TrimSpace(query.String), "select") {
			backend.Send(&pgproto3.ErrorResponse{Severity: "ERROR", Code: "42501"})
		}
	}
	backend.Send(&pgproto3.RowDescription{Fields: []pgproto3.FieldDescription{{Name: []byte("a")}}})
	row := &pgproto3.DataRow{Values: [][]byte{bytes.Repeat([]byte("x"), 10_000)}}
	for i := 0; i < 20_000 && backend.Flush() == nil; i++ {
		backend.Send(row)
	}
}
