package sink

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"time"

	"go.uber.org/zap"
)

// A broker does not say why it refuses a client certificate. So the error says what we can see of it. A certificate
// that looks wrong is shown all the same: the clock of this machine may be wrong.

// certificateError says what is wrong with the client certificate.
type certificateError struct {
	words string
	err   error // the broker's refusal; nil: there was none yet
}

func (e *certificateError) Error() string {
	if e.err == nil {
		return "the client certificate " + e.words + ": the brokers may refuse the next connection"
	}
	return "the client certificate " + e.words + ": " + e.err.Error()
}

// Unwrap gives the cause.
func (e *certificateError) Unwrap() error { return e.err }

// Hint says what to do.
func (*certificateError) Hint() string {
	return "put a valid client certificate into kafka.tls.cert_file, followed by each intermediate certificate up to the CA that the broker's truststore has, and its key into key_file; " +
		"walpost reads these files again within a minute, and needs no restart"
}

// flaw says why no broker takes a certificate now; empty: nothing tells.
func flaw(c *x509.Certificate) string {
	forClients := func(u x509.ExtKeyUsage) bool { return u == x509.ExtKeyUsageClientAuth || u == x509.ExtKeyUsageAny }
	switch {
	case time.Now().After(c.NotAfter):
		return "expired at " + c.NotAfter.UTC().Format(time.RFC3339)
	case time.Now().Before(c.NotBefore):
		return "is not valid before " + c.NotBefore.UTC().Format(time.RFC3339)
	case len(c.ExtKeyUsage) > 0 && !slices.ContainsFunc(c.ExtKeyUsage, forClients):
		return "lacks the extended key usage clientAuth"
	}
	return ""
}

// certified is a connection that knows which certificate it has shown. It belongs to one goroutine.
type certified struct {
	net.Conn
	shown *tls.Certificate // nil: none
}

// withTLS is tls.Client with errors that describe the client certificate.
func withTLS(conn net.Conn, config *tls.Config) net.Conn {
	get := config.GetClientCertificate
	if get == nil {
		return tls.Client(conn, config)
	}
	c, config := &certified{}, config.Clone()
	config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := get(request)
		if err == nil && pair.Leaf != nil {
			c.shown = pair
		}
		return pair, err
	}
	c.Conn = tls.Client(conn, config)
	return c
}

// Read implements net.Conn.
func (c *certified) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	return n, c.explain(err)
}

// Write implements net.Conn.
func (c *certified) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	return n, c.explain(err)
}

func (c *certified) explain(err error) error {
	if err == nil || c.shown == nil || !isTLS(err) {
		return err
	}
	leaf := c.shown.Leaf
	refused := fmt.Sprintf("of %q, issued by %q and sent with %d more of its chain, is refused", leaf.Subject, leaf.Issuer, len(c.shown.Certificate)-1)
	return &certificateError{cmp.Or(flaw(leaf), refused), err}
}

// clientCertificate is the one that a new connection would show; nil: there is none, or it cannot be read.
func (s *Security) clientCertificate() *x509.Certificate {
	if s.TLS == nil {
		return nil
	}
	get := s.certificates("").GetClientCertificate
	if get == nil {
		return nil
	}
	pair, err := get(&tls.CertificateRequestInfo{})
	if err != nil {
		return nil
	}
	return pair.Leaf
}

// followCertificate makes the connections anew when the client certificate is another one than before, and gives the one that they have.
// A connection keeps the principal of its handshake for ever, and that one may have no rights. It also outlives its certificate.
// So a flaw is told now, and not at the next restart of a broker. Connections that work are not ended for a certificate with a flaw.
func (k *Kafka) followCertificate(before *x509.Certificate) *x509.Certificate {
	now := k.opt.Security.clientCertificate()
	if now == nil {
		return before
	}
	var wrong error
	if words := flaw(now); words != "" {
		wrong = &certificateError{words: words}
	}
	k.mu.Lock()
	told := k.certificate != nil
	k.certificate = wrong
	k.mu.Unlock()
	if wrong != nil && !told {
		k.log.Warn("the client certificate is not valid", zap.Error(wrong), zap.String("hint", classify(wrong).hint))
	}
	if wrong != nil || now.Equal(before) {
		return before
	}
	k.log.Info("the client certificate has changed: the connections to Kafka are made anew", zap.Stringer("subject", now.Subject))
	k.transport.CloseIdleConnections()
	return now
}
