package config

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"

	"github.com/walpost/walpost/internal/base/keystore"
)

var errNoCertificate = errors.New("no certificate found")

// ClientConfig is what connections to the brokers use; nil when TLS is not
// enabled. The client certificate is read again at every connection, so that
// one which is replaced in time never expires in use; so are the authorities, by package connection.
func (t *TLS) ClientConfig(readFile func(string) ([]byte, error)) (*tls.Config, error) {
	if !t.Enabled {
		return nil, nil
	}
	c := &tls.Config{
		MinVersion:         tls.VersionTLS12,
		ServerName:         t.ServerName,
		InsecureSkipVerify: t.InsecureSkipVerify,
	}
	if t.CAFile != "" {
		pool, err := readAuthorities(readFile, t.CAFile, t.CAPassword)
		if err != nil {
			return nil, err
		}
		c.RootCAs = pool
		if t.SkipHostnameVerify && !t.InsecureSkipVerify {
			keystore.SkipHostname(c)
		}
	}
	if t.CertFile != "" {
		own := *t
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return own.readPair(readFile)
		}
	}
	return c, nil
}

// inline says that a connector's configuration has the text of a certificate or of a key in
// place of its file.
func inline(path string) bool { return strings.HasPrefix(strings.TrimSpace(path), "-----BEGIN ") }

// place names a file in an error, which shows no key.
func place(path string) string {
	if inline(path) {
		return "(text in the configuration)"
	}
	return path
}

// readPEM reads a file in any of the forms, or a text.
func readPEM(readFile func(string) ([]byte, error), path, password string) ([]byte, error) {
	data := []byte(path)
	var err error
	if !inline(path) {
		if data, err = readFile(path); err != nil {
			return nil, err
		}
	}
	if data, err = keystore.PEM(data, password); err != nil {
		return nil, fmt.Errorf("read %s: %w", place(path), err)
	}
	return data, nil
}

func readAuthorities(readFile func(string) ([]byte, error), path, password string) (*x509.CertPool, error) {
	data, err := readPEM(readFile, path, password)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(data) {
		return nil, fmt.Errorf("read %s: %w", place(path), errNoCertificate)
	}
	return pool, nil
}

func (t *TLS) readPair(readFile func(string) ([]byte, error)) (*tls.Certificate, error) {
	cert, err := readPEM(readFile, t.CertFile, t.KeyPassword)
	if err != nil {
		return nil, err
	}
	key, err := readPEM(readFile, t.KeyFile, t.KeyPassword)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("certificate %s and key %s do not match: %w", place(t.CertFile), place(t.KeyFile), err)
	}
	return &pair, nil
}

// checkTLS also reads the files: a missing or mixed-up certificate is better
// found here than at the first connection.
func (l *loader) checkTLS() {
	t := &l.cfg.Kafka.TLS
	if l.bad["kafka.tls.enabled"] {
		return
	}
	l.checkSkipHostname(t)
	if !t.Enabled {
		l.checkTLSUnused(t)
		return
	}
	if t.InsecureSkipVerify {
		l.warn("the brokers' certificates are not verified", "remove kafka.tls.insecure_skip_verify and set the CA certificate in kafka.tls.ca_file")
	}
	if t.CAFile != "" && !l.bad["kafka.tls.ca_file"] {
		if _, err := readAuthorities(l.src.ReadFile, t.CAFile, t.CAPassword); err != nil {
			l.failAt("kafka.tls.ca_file", fileFault(err), "name a readable PEM file that begins with -----BEGIN CERTIFICATE-----, or a Java truststore with kafka.tls.ca_password")
		}
	}
	switch {
	case l.bad["kafka.tls.cert_file"] || l.bad["kafka.tls.key_file"]:
	case t.CertFile != "" && t.KeyFile == "":
		l.failAt("kafka.tls.cert_file", "set, but kafka.tls.key_file is not", "set kafka.tls.key_file to the certificate's private key")
	case t.CertFile == "" && t.KeyFile != "":
		l.failAt("kafka.tls.key_file", "set, but kafka.tls.cert_file is not", "set kafka.tls.cert_file to the client certificate")
	case t.CertFile != "":
		if _, err := t.readPair(l.src.ReadFile); err != nil {
			l.failAt("kafka.tls.cert_file", fileFault(err), keystore.HintOr(err, place(t.KeyFile),
				"put the client certificate and then its chain in cert_file, and its private key in key_file; use PEM, or a Java keystore with kafka.tls.key_password"))
		}
	}
}

// checkSkipHostname refuses kafka.tls.skip_hostname_verify where it cannot apply. A connector's value yields to walpost's own settings.
func (l *loader) checkSkipHostname(t *TLS) {
	const name = "kafka.tls.skip_hostname_verify"
	switch {
	case !t.SkipHostnameVerify, t.CAFile != "" && t.ServerName == "":
	case l.cfg.origins[name].layer == layerConnector:
		t.SkipHostnameVerify = false
		l.cfg.origins[name] = Origin{Text: fromDefault}
	case t.CAFile == "":
		l.failAt(name, "set, but kafka.tls.ca_file is not, so anyone with a public certificate could pose as a broker", "set kafka.tls.ca_file to the brokers' private CA")
	default:
		l.failAt(name, "set together with kafka.tls.server_name, which would not be verified", "remove one of them")
	}
}

func (l *loader) checkTLSUnused(t *TLS) {
	for _, option := range []struct {
		name string
		set  bool
	}{
		{"kafka.tls.ca_file", t.CAFile != ""},
		{"kafka.tls.ca_password", t.CAPassword != ""},
		{"kafka.tls.cert_file", t.CertFile != ""},
		{"kafka.tls.key_file", t.KeyFile != ""},
		{"kafka.tls.key_password", t.KeyPassword != ""},
		{"kafka.tls.server_name", t.ServerName != ""},
		{"kafka.tls.insecure_skip_verify", t.InsecureSkipVerify},
	} {
		if option.set && !l.bad[option.name] {
			l.failAt(option.name, "set, but kafka.tls.enabled is not", "set kafka.tls.enabled, or remove this")
		}
	}
}
