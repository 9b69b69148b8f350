package sink

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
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
