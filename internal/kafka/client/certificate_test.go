package client

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestExpiredClientCertificate: where a server refuses the certificate, the error says what may be at fault.
func TestExpiredClientCertificate(t *testing.T) {
	t.Parallel()
	broker := httptest.NewUnstartedServer(nil)
	broker.Config.ErrorLog = log.New(io.Discard, "", 0)
	broker.TLS = &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	broker.StartTLS()
	t.Cleanup(broker.Close)
	past, future := time.Date(2001, 2, 3, 0, 0, 0, 0, time.UTC), time.Date(2999, 2, 3, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		from, to   time.Time
		usage      []x509.ExtKeyUsage
		text, hint string
	}{
		{past, past, nil, "expired at 2001-02-03", "without a restart"},
		{future, future, nil, "not valid before 2999-02-03", "without a restart"},
		{past, future, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, "clientAuth", "without a restart"},
		{past, future, nil, "0 more of its chain, is refused: remote error", "intermediate certificates, up to a CA"},
	} {
		pair := broker.TLS.Certificates[0]
		pair.Leaf = &x509.Certificate{NotBefore: c.from, NotAfter: c.to, ExtKeyUsage: c.usage}
		config := broker.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		conn, err := newDialer(Options{Security: Security{TLS: config}})(t.Context(), "tcp", broker.Listener.Addr().String())
		must.OK(t, err)
		_, err = conn.Read(make([]byte, 1))
		_ = conn.Close()
		if v := Classify(err); !strings.Contains(ErrorText(err), c.text) || !strings.Contains(v.Hint.String(), c.hint) || v.Reason != "tls" {
			t.Errorf("%v; %s; want %q and %q", err, v.Hint, c.text, c.hint)
		}
	}
}
