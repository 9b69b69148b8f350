package sink

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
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
	err   error // the cause, or the broker's refusal; nil: there is none yet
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

// unusable are the words for files that make no certificate, as in the middle of a rotation.
const unusable = "cannot be used"

// flaw says why no broker takes a certificate now; empty: nothing tells.
func flaw(pair *tls.Certificate) string {
	if words := outOfDate(pair.Leaf); words != "" {
		return words
	}
	forClients := func(u x509.ExtKeyUsage) bool { return u == x509.ExtKeyUsageClientAuth || u == x509.ExtKeyUsageAny }
	if usage := pair.Leaf.ExtKeyUsage; len(usage) > 0 && !slices.ContainsFunc(usage, forClients) {
		return "lacks the extended key usage clientAuth"
	}
	return ""
}

// whyRefused says what we can see of a certificate that a broker has refused. An old certificate in the chain
// is no flaw before that: the broker may have a newer one.
func whyRefused(pair *tls.Certificate) string {
	if words := flaw(pair); words != "" {
		return words
	}
	chain := pair.Certificate[1:]
	for _, der := range chain {
		if c, err := x509.ParseCertificate(der); err == nil && outOfDate(c) != "" {
			return fmt.Sprintf("has %q in its chain, which %s", c.Subject, outOfDate(c))
		}
	}
	return fmt.Sprintf("of %q, issued by %q and sent with %d more of its chain, is refused", pair.Leaf.Subject, pair.Leaf.Issuer, len(chain))
}

func outOfDate(c *x509.Certificate) string {
	switch {
	case time.Now().After(c.NotAfter):
		return "expired at " + c.NotAfter.UTC().Format(time.RFC3339)
	case time.Now().Before(c.NotBefore):
		return "is not valid before " + c.NotBefore.UTC().Format(time.RFC3339)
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
		if err != nil {
			return nil, &certificateError{unusable, err}
		}
		if pair.Leaf != nil {
			c.shown = pair
		}
		return pair, nil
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
	return &certificateError{whyRefused(c.shown), err}
}

// clientCertificate is the one that a new connection would show, or what is wrong with it. Both are nil where there is none.
func (s *Security) clientCertificate() (*x509.Certificate, error) {
	if s.TLS == nil {
		return nil, nil
	}
	get := s.certificates("").GetClientCertificate
	if get == nil {
		return nil, nil
	}
	pair, err := get(&tls.CertificateRequestInfo{})
	switch {
	case err != nil:
		return nil, &certificateError{unusable, err}
	case pair.Leaf != nil && flaw(pair) != "":
		return nil, &certificateError{words: flaw(pair)}
	}
	return pair.Leaf, nil
}

// followCertificate makes the connections anew when the client certificate is another one than before, and gives the one that they have.
// A connection keeps the principal of its handshake for ever, and that one may have no rights. It also outlives its certificate.
// So a fault is told now, and not at the next restart of a broker. Connections that work are not ended for such a certificate.
func (k *Kafka) followCertificate(ctx context.Context, before *x509.Certificate) *x509.Certificate {
	now, wrong := k.opt.Security.clientCertificate()
	changed := now != nil && !now.Equal(before)
	if changed {
		wrong = k.tryCertificate(ctx)
	}
	k.mu.Lock()
	told := k.certificate != nil
	k.certificate = wrong
	k.mu.Unlock()
	if wrong != nil && !told {
		k.log.Warn("the client certificate is not valid", zap.Error(wrong), zap.String("hint", classify(wrong).hint))
	}
	if wrong != nil || !changed {
		return before
	}
	k.log.Info("the client certificate has changed: the connections to Kafka are made anew", zap.Stringer("subject", now.Subject))
	k.transport.CloseIdleConnections()
	return now
}

// tryCertificate makes one new connection. Its error says that the broker refuses the client certificate.
func (k *kafkaClient) tryCertificate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, k.responseTimeout.Allowed())
	defer cancel()
	_, err := k.askAnew(ctx, k.transport.now.Load().Addr)
	if refused, ok := errors.AsType[*certificateError](err); ok {
		return refused
	}
	return nil
}
