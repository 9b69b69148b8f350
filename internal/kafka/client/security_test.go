package client

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestRotatedKafkaPassword: each connection uses the password that is in the file then.
func TestRotatedKafkaPassword(t *testing.T) {
	t.Parallel()
	password := "first"
	s := Security{Mechanism: "PLAIN", Username: "walpost", Password: password, Reread: func() string { return password }}
	mechanism, err := s.rereadingSASL()
	must.OK(t, err)
	for _, tt := range []struct{ file, want string }{{"first", "first"}, {"second", "second"}, {"", "first"}} {
		password = tt.file
		_, response, err := mechanism.Start(t.Context())
		if err != nil || !strings.HasSuffix(string(response), "\x00"+tt.want) {
			t.Errorf("with %q in the file: %q, %v", tt.file, response, err)
		}
	}
}

// TestManyIterations: a false broker cannot keep the relay busy with a password.
func TestManyIterations(t *testing.T) {
	t.Parallel()
	for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
		for iterations, fine := range map[string]bool{"4096": true, "10000001": false, "2147483647": false, "99999999999999999999": false} {
			m, err := (&Security{Mechanism: mechanism, Username: "walpost", Password: "secret"}).SASL()
			must.OK(t, err)
			state, first, err := m.Start(t.Context())
			must.OK(t, err)
			_, nonce, _ := strings.Cut(string(first), "r=")
			if _, _, err := state.Next(t.Context(), []byte("r="+nonce+"more,s=c2FsdHNhbHQ=,i="+iterations)); (err == nil) != fine {
				t.Errorf("%s, %s iterations: %v", mechanism, iterations, err)
			}
		}
	}
}

// TestRotatedAuthority: a broker whose certificate has a new authority is trusted as soon as the
// file has it, and only under its name.
func TestRotatedAuthority(t *testing.T) {
	t.Parallel()
	broker := httptest.NewUnstartedServer(nil)
	broker.Config.ErrorLog = log.New(io.Discard, "", 0)
	broker.StartTLS()
	t.Cleanup(broker.Close)
	addr := broker.Listener.Addr().String()
	var file *tls.Config
	security := Security{TLS: &tls.Config{MinVersion: tls.VersionTLS12}, RereadTLS: func() *tls.Config { return file }}
	connect := newDialer(Options{Security: security})
	handshake := func(addr string) error {
		conn, err := connect(t.Context(), "tcp", addr)
		must.OK(t, err)
		defer func() { _ = conn.Close() }()
		_, err = conn.Write(nil) // after the handshake
		return err
	}
	if err := handshake(addr); err == nil {
		t.Fatal("an unknown authority is trusted")
	}
	file = broker.Client().Transport.(*http.Transport).TLSClientConfig
	if err := handshake(addr); err != nil {
		t.Errorf("with the new authority: %v", err)
	}
	if err := handshake(strings.Replace(addr, "127.0.0.1", "localhost", 1)); err == nil {
		t.Error("the name is not verified")
	}
}
