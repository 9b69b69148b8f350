package pg

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/testkit/certs"
	"github.com/walpost/walpost/internal/testkit/must"
)

// pretend is a false server: it speaks with every client that connects.
func pretend(t *testing.T, cert *tls.Certificate, speak func(*pgproto3.Backend, net.Conn)) (port string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			backend := pgproto3.NewBackend(conn, conn)
			message, err := backend.ReceiveStartupMessage()
			if _, wantsTLS := message.(*pgproto3.SSLRequest); err == nil && wantsTLS {
				if cert == nil {
					_, _ = conn.Write([]byte{'N'})
				} else {
					_, _ = conn.Write([]byte{'S'})
					conn = tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{*cert}})
					backend = pgproto3.NewBackend(conn, conn)
				}
				_, err = backend.ReceiveStartupMessage()
			}
			if err == nil {
				speak(backend, conn)
			}
			_ = conn.Close()
		}
	}()
	t.Cleanup(func() {
		_ = l.Close()
		<-done
	})
	_, port, _ = net.SplitHostPort(l.Addr().String())
	return port
}

// TestPasswordGoesToNobody: a server that asks for the password in a form that it can use
// again gets it only if it is known to be the right one.
func TestPasswordGoesToNobody(t *testing.T) {
	t.Parallel()
	pair, err := certs.Write(t.TempDir(), "relay")
	must.OK(t, err)
	cert, err := tls.LoadX509KeyPair(pair.ServerCert, pair.ServerKey)
	must.OK(t, err)
	for name, test := range map[string]struct {
		cert    *tls.Certificate
		md5     bool
		options string
		given   bool
	}{
		"prefer, no TLS":      {nil, false, "sslmode=prefer", false},
		"disable":             {nil, false, "sslmode=disable", false},
		"MD5":                 {nil, true, "sslmode=disable", false},
		"any certificate":     {&cert, false, "sslmode=require", false},
		"MD5, any":            {&cert, true, "sslmode=require", false},
		"verified":            {&cert, false, "sslmode=verify-full&sslrootcert=" + pair.CA, true},
		"verified authority":  {&cert, true, "sslmode=verify-ca&sslrootcert=" + pair.CA, true},
		"accepted in the DSN": {nil, false, "sslmode=disable&require_auth=password", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var given atomic.Bool
			port := pretend(t, test.cert, func(backend *pgproto3.Backend, _ net.Conn) {
				if test.md5 {
					backend.Send(&pgproto3.AuthenticationMD5Password{})
				} else {
					backend.Send(&pgproto3.AuthenticationCleartextPassword{})
				}
				if backend.Flush() == nil && backend.SetAuthType(pgproto3.AuthTypeCleartextPassword) == nil {
					message, err := backend.Receive()
					_, password := message.(*pgproto3.PasswordMessage)
					given.Store(err == nil && password)
				}
			})
			cfg, err := ParseDSN("postgres://relay:" + secret + "@localhost:" + port + "/app?" + test.options)
			must.OK(t, err)
			_, err = Connect(t.Context(), cfg, "test")
			if err == nil || given.Load() != test.given {
				t.Fatalf("the password was given: %v, want %v; error %v", given.Load(), test.given, err)
			}
			if e := Describe(err); !test.given && (!strings.Contains(e.Text, "the server requests the password") || !strings.Contains(e.Hint(), "verify-full") || IsPassing(err)) {
				t.Errorf("error %q, hint %q, passing %v", e.Text, e.Hint(), IsPassing(err))
			}
		})
	}
}

func TestCertificateWithoutNamesGetsItsOwnHint(t *testing.T) {
	t.Parallel()
	for nameless, certificate := range map[bool]*x509.Certificate{true: {}, false: {DNSNames: []string{"other"}}} {
		hint := Describe(&tls.CertificateVerificationError{Err: x509.HostnameError{Certificate: certificate, Host: "db"}}).Hint()
		if strings.Contains(hint, "sslmode=verify-ca") != nameless {
			t.Errorf("names %q: %s", certificate.DNSNames, hint)
		}
	}
}

// TestPublicAuthorityProvesNothing: without sslrootcert, verify-ca does not count as verified.
func TestPublicAuthorityProvesNothing(t *testing.T) {
	t.Parallel()
	for options, kept := range map[string]bool{"sslmode=verify-ca": true, "sslmode=verify-full": false, "sslmode=verify-ca&sslrootcert=system": false} {
		cfg, err := ParseDSN("postgres://relay:" + secret + "@db.example/app?" + options)
		must.OK(t, err)
		keepSecret(&cfg.Config)
		if (cfg.RequireAuth == secretKept) != kept || Unverified(&cfg.Config) != kept {
			t.Errorf("%s: require_auth is %q, unverified %v", options, cfg.RequireAuth, Unverified(&cfg.Config))
		}
	}
}

// TestRefusedLoginIsNamed: the server has no TLS, which sslmode=prefer accepts. So that is not the reason.
func TestRefusedLoginIsNamed(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ options, iterations, text, hint string }{
		{"require_auth=scram-sha-256", "", "require_auth", "pg_hba.conf"},
		{"channel_binding=require", "", "channel binding", "ssl=on"},
		{"channel_binding=require", "4096", "channel binding", "ssl=on"},
		{"sslmode=prefer", "2147483647", "iteration count", "scram_iterations"},
		{"sslmode=prefer", "many", "invalid SCRAM", "the intended server"},
	} {
		port := pretend(t, nil, func(backend *pgproto3.Backend, _ net.Conn) {
			if test.iterations == "" {
				backend.Send(&pgproto3.AuthenticationOk{})
			} else {
				backend.Send(&pgproto3.AuthenticationSASL{AuthMechanisms: []string{"SCRAM-SHA-256"}})
				_, _ = backend.Flush(), backend.SetAuthType(pgproto3.AuthTypeSASL)
				message, _ := backend.Receive()
				if first, ok := message.(*pgproto3.SASLInitialResponse); ok {
					_, nonce, _ := strings.Cut(string(first.Data), ",r=")
					backend.Send(&pgproto3.AuthenticationSASLContinue{Data: []byte("r=" + nonce + "x,s=c2FsdA==,i=" + test.iterations)})
				}
			}
			_ = backend.Flush()
		})
		cfg, err := ParseDSN("postgres://relay:" + secret + "@127.0.0.1:" + port + "/app?" + test.options)
		must.OK(t, err)
		_, err = Connect(t.Context(), cfg, "test")
		if e := Describe(err); e == nil || !strings.Contains(e.Text, test.text) || !strings.Contains(e.Hint(), test.hint) || strings.Contains(e.Text+e.Hint(), "refused TLS") || strings.Contains(e.Hint(), "disable") {
			t.Errorf("%+v: %v; hint %q", test, err, problem.Hint(err))
		}
	}
}

// TestShortRows: a false server lets the client in, and answers each query with a row of one column.
func TestShortRows(t *testing.T) {
	t.Parallel()
	port := pretend(t, nil, func(backend *pgproto3.Backend, conn net.Conn) {
		defer context.AfterFunc(t.Context(), func() { _ = conn.Close() })() // a client that fails may leave it open
		backend.Send(&pgproto3.AuthenticationOk{})
		for {
			backend.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
			if backend.Flush() != nil {
				return
			}
			message, _ := backend.Receive()
			if _, asks := message.(*pgproto3.Query); !asks {
				return
			}
			backend.Send(&pgproto3.RowDescription{Fields: []pgproto3.FieldDescription{{Name: []byte("a")}}})
			backend.Send(&pgproto3.DataRow{Values: [][]byte{[]byte("x")}})
			backend.Send(&pgproto3.CommandComplete{CommandTag: []byte("SELECT 1")})
		}
	})
	cfg, err := ParseDSN("postgres://relay@127.0.0.1:" + port + "/app?sslmode=disable")
	must.OK(t, err)
	if _, err := Connect(t.Context(), cfg, "test"); !strings.Contains(problem.Hint(err), "verify-full") {
		t.Errorf("Connect: %v", err)
	}
	conn, err := ConnectReplication(t.Context(), ReplicationConfig(cfg, "test"))
	must.OK(t, err)
	defer func() { _ = conn.Close(t.Context()) }()
	if _, err := Identify(t.Context(), conn); err == nil {
		t.Error("identify takes the answer")
	}
	if err := new(Server).control(t.Context(), conn); err == nil {
		t.Error("control takes the answer")
	}
}

// TestFewIterations: a false server gets no proof of the password from which
// that is quickly guessed, also where the question comes in pieces.
func TestFewIterations(t *testing.T) {
	t.Parallel()
	for _, iterations := range []string{"1", "4095", "4096"} {
		var given atomic.Bool
		port := pretend(t, nil, func(backend *pgproto3.Backend, conn net.Conn) {
			backend.Send(&pgproto3.AuthenticationSASL{AuthMechanisms: []string{"SCRAM-SHA-256"}})
			if backend.Flush() != nil || backend.SetAuthType(pgproto3.AuthTypeSASL) != nil {
				return
			}
			first, err := backend.Receive()
			if err != nil {
				return
			}
			_, nonce, _ := strings.Cut(string(first.(*pgproto3.SASLInitialResponse).Data), "r=")
			question, _ := (&pgproto3.AuthenticationSASLContinue{Data: []byte("r=" + nonce + "more,s=c2FsdHNhbHQ=,i=" + iterations)}).Encode(nil)
			for i := range question {
				if _, err := conn.Write(question[i : i+1]); err != nil {
					return
				}
			}
			if backend.SetAuthType(pgproto3.AuthTypeSASLContinue) == nil {
				_, err = backend.Receive()
				given.Store(err == nil)
			}
		})
		cfg, err := ParseDSN("postgres://relay:" + secret + "@127.0.0.1:" + port + "/app?sslmode=disable")
		must.OK(t, err)
		_, err = Connect(t.Context(), cfg, "test")
		if enough := iterations == "4096"; err == nil || given.Load() != enough {
			t.Errorf("%s iterations: a proof was given: %t; error %v", iterations, given.Load(), err)
		} else if e := Describe(err); !enough && (!strings.Contains(e.Hint(), "scram_iterations") || IsPassing(err)) {
			t.Errorf("%s iterations: error %q, hint %q, passing %t", iterations, e.Text, e.Hint(), IsPassing(err))
		}
	}
}

// TestEndlessGreeting: what a server says before it has let us in is read up to a limit.
func TestEndlessGreeting(t *testing.T) {
	for name, message := range map[string]func(n int) []byte{
		"one message": func(int) []byte { return append([]byte{'N', 0x3f, 0xff, 0xff, 0xff}, make([]byte, 1<<20)...) },
		"many messages": func(n int) []byte {
			status := &pgproto3.ParameterStatus{Name: strings.Repeat("x", 1000) + time.Unix(int64(n), 0).String(), Value: "y"}
			b, _ := status.Encode(nil)
			return b
		},
	} {
		port := pretend(t, nil, func(backend *pgproto3.Backend, conn net.Conn) {
			backend.Send(&pgproto3.AuthenticationOk{})
			err := backend.Flush()
			for n := 0; err == nil && n < 200_000; n++ {
				_, err = conn.Write(message(n))
			}
		})
		cfg, err := ParseDSN("postgres://relay@127.0.0.1:" + port + "/app?sslmode=disable")
		must.OK(t, err)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		_, err = Connect(ctx, cfg, "test")
		cancel()
		runtime.ReadMemStats(&after)
		if err == nil || ctx.Err() == context.DeadlineExceeded {
			t.Errorf("%s: error %v", name, err)
		}
		if took := after.TotalAlloc - before.TotalAlloc; took > 32<<20 {
			t.Errorf("%s: %d MB of memory were taken", name, took>>20)
		}
	}
}
