package sink

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/internal/testkit/certs"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestRotatedKafkaPassword: each connection uses the password that is in the file then.
func TestRotatedKafkaPassword(t *testing.T) {
	t.Parallel()
	password := "first"
	s := Security{Mechanism: "PLAIN", Username: "walpost", Password: password, Reread: func() string { return password }}
	mechanism, err := s.current()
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
	connect := dialer(nil, security, &freezes{})
	handshake := func(addr string) error {
		conn, err := connect(t.Context(), "tcp", addr)
		must.OK(t, err)
		defer conn.Close()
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

// TestReplacedClientCertificate: the broker sees a new certificate, though the old connections still work.
func TestReplacedClientCertificate(t *testing.T) { virtual(t, testReplacedClientCertificate) }
func testReplacedClientCertificate(t *testing.T) {
	var pairs [2]tls.Certificate
	for i, name := range []string{"wrong", "right"} {
		files, err := certs.Write(t.TempDir(), name)
		must.OK(t, err)
		pairs[i], err = tls.LoadX509KeyPair(files.ClientCert, files.ClientKey)
		must.OK(t, err)
	}
	expired := pairs[0]
	expired.Leaf = &x509.Certificate{}
	files := append(pairs[:], expired)
	var inFile atomic.Int32
	var principal atomic.Value
	var untrusted atomic.Bool
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"), kfake.TLS(&tls.Config{
		Certificates: pairs[:1], ClientAuth: tls.RequireAnyClientCert, MaxVersion: tls.VersionTLS12, // the refusal is in the handshake then
		VerifyConnection: func(s tls.ConnectionState) error {
			if untrusted.Load() && s.PeerCertificates[0].Subject.CommonName == "right" {
				return errors.New("not in the truststore")
			}
			principal.Store(s.PeerCertificates[0].Subject.CommonName)
			return nil
		},
	}))
	r := newRig(t, c, func(o *Options) {
		o.Security.TLS = &tls.Config{InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if i := inFile.Load(); i >= 0 {
				return &files[i], nil
			}
			return nil, errors.New("no pair")
		}}
	})
	r.timing.rights = 20 * time.Millisecond
	core, logged := observer.New(zap.InfoLevel)
	r.log = zap.New(core)
	r.start(t)
	r.send(t, "t", ByKey, "a")
	r.drained(t)
	untrusted.Store(true)
	named := func(file int32, want string) {
		inFile.Store(file)
		r.until(t, want, func() bool { return strings.Contains(fmt.Sprint(r.Status().Certificate), want) })
	}
	named(2, "expired")
	named(-1, "no pair")
	named(1, "is refused") // last: the file must not change while the sink tries it
	if logged.FilterMessageSnippet("certificate has changed").Len() > 0 {
		t.Error("connections that work were ended for it")
	}
	untrusted.Store(false)
	inFile.Store(1)
	r.until(t, "new connections with the new principal", func() bool {
		return logged.FilterMessageSnippet("certificate has changed").Len() == 1 && principal.Load() == "right" && r.Status().Certificate == nil
	})
	r.send(t, "t", ByKey, "a")
	r.drained(t)
}
