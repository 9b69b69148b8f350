package keystore

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
)

// SkipHostname makes a client verify the server's certificate against c.RootCAs, but not against the host name.
func SkipHostname(c *tls.Config) {
	c.InsecureSkipVerify = true
	c.VerifyConnection = func(s tls.ConnectionState) error {
		options := x509.VerifyOptions{Roots: c.RootCAs, Intermediates: x509.NewCertPool()}
		for _, intermediate := range s.PeerCertificates[1:] {
			options.Intermediates.AddCert(intermediate)
		}
		if _, err := s.PeerCertificates[0].Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		return nil
	}
}

// LacksHostnames reports whether a handshake failed because the server's certificate has no alternative names. No host
// name matches such a certificate, because Go ignores the common name.
func LacksHostnames(err error) bool {
	e, ok := errors.AsType[x509.HostnameError](err)
	return ok && len(e.Certificate.DNSNames) == 0 && len(e.Certificate.IPAddresses) == 0
}
