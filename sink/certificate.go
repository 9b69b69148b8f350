package sink

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"time"
)

// A broker does not say why it refuses a client certificate. Its dates are one reason that we can see. They are
// looked at only after a refusal: the clock of this machine may be wrong.

// datesError is a failure of TLS with a client certificate that is not valid now.
type datesError struct {
	words string
	err   error
}

func (e *datesError) Error() string {
	return "the client certificate " + e.words + ": " + e.err.Error()
}

// Unwrap gives the cause.
func (e *datesError) Unwrap() error { return e.err }

// certified is a connection that knows which certificate it has shown. It belongs to one goroutine.
type certified struct {
	net.Conn
	shown *x509.Certificate // nil: none
}

// withTLS is tls.Client with errors that name the dates of the client certificate.
func withTLS(conn net.Conn, config *tls.Config) net.Conn {
	get := config.GetClientCertificate
	if get == nil {
		return tls.Client(conn, config)
	}
	c, config := &certified{}, config.Clone()
	config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := get(request)
		if err == nil {
			c.shown = pair.Leaf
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
	switch {
	case err == nil || c.shown == nil || !isTLS(err):
	case time.Now().After(c.shown.NotAfter):
		return &datesError{fmt.Sprint("expired at ", c.shown.NotAfter.UTC().Format(time.RFC3339)), err}
	case time.Now().Before(c.shown.NotBefore):
		return &datesError{fmt.Sprint("is not valid before ", c.shown.NotBefore.UTC().Format(time.RFC3339)), err}
	}
	return err
}

// clientCertificate is the one that a new connection would show; nil: there is none, or it cannot be read.
func (s *Security) clientCertificate() []byte {
	if s.TLS == nil {
		return nil
	}
	get := s.certificates("").GetClientCertificate
	if get == nil {
		return nil
	}
	pair, err := get(&tls.CertificateRequestInfo{})
	if err != nil || len(pair.Certificate) == 0 {
		return nil
	}
	return pair.Certificate[0]
}

// followCertificate makes the connections anew when the client certificate is another one than before, and gives the present one.
// A connection keeps the principal of its handshake for ever, and that one may have no rights.
func (k *Kafka) followCertificate(before []byte) []byte {
	now := k.opt.Security.clientCertificate()
	if now == nil || bytes.Equal(now, before) {
		return before
	}
	k.log.Info("the client certificate has changed: the connections to Kafka are made anew")
	k.transport.CloseIdleConnections()
	return now
}
