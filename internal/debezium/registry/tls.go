package registry

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/keystore"
	"github.com/walpost/walpost/internal/base/smallfile"
)

const pemMark = "-----BEGIN "

// tls reads the TLS options, which have Kafka's names or Apicurio 3's, after the first
// prefix under which each is set. It returns nil if none is.
func (r *reader) tls(prefixes ...string) *tls.Config {
	// option gives the full name of the first one that is set, or "".
	option := func(names ...string) string {
		for _, prefix := range prefixes {
			for _, name := range names {
				if r.text(prefix+name) != "" {
					return prefix + name
				}
			}
		}
		return ""
	}
	t := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: r.flag(option("trust-all"), false)}
	if trust := option("truststore.certificates", "truststore.location", "certificates"); trust != "" && !t.InsecureSkipVerify {
		t.RootCAs = x509.NewCertPool()
		if !t.RootCAs.AppendCertsFromPEM(r.pem(trust, r.text(option("truststore.password")))) {
			r.fail(trust, r.shown(trust), errors.New("the truststore contains no certificate"), "use a truststore that contains the registry's CA certificate")
		}
	}
	certificate, key := option("keystore.location", "keystore.certificate.chain", "client-certificate"), option("keystore.key", "client-key")
	if own := cmp.Or(certificate, key); own != "" {
		password := r.text(option("keystore.password", "key.password"))
		both := slices.Concat(r.pem(certificate, password), r.pem(key, password))
		pair, err := tls.X509KeyPair(both, both)
		if err != nil {
			r.fail(own, r.shown(own), err, "provide both the client key and its certificate")
		}
		t.Certificates = []tls.Certificate{pair}
	}
	// Without a truststore, anyone with a public certificate for any name could pose as the registry.
	if t.RootCAs != nil && (!r.flag(option("verify-host"), true) || r.anyHost(prefixes)) {
		keystore.SkipHostname(t)
	}
	if t.RootCAs == nil && t.Certificates == nil && !t.InsecureSkipVerify {
		return nil
	}
	return t
}

// anyHost reports whether Kafka's option turns host name verification off.
func (r *reader) anyHost(prefixes []string) bool {
	for _, prefix := range prefixes {
		name := prefix + "endpoint.identification.algorithm"
		if _, set := r.options[name]; set {
			return r.text(name) == "" || r.text(name) == "none"
		}
	}
	return false
}

// pem reads an option that has PEM text or names a file. Apicurio's tls.certificates
// can name several.
func (r *reader) pem(option, password string) []byte {
	value := r.text(option)
	if value == "" {
		return nil
	}
	inline, sources := strings.Contains(value, pemMark), []string{value}
	if !inline && strings.HasSuffix(option, ".tls.certificates") {
		sources = strings.Split(value, ",")
	}
	var all []byte
	for _, source := range sources {
		data, err := []byte(source), error(nil)
		if !inline {
			data, err = smallfile.Read(strings.TrimSpace(source))
		}
		if pathErr, ok := errors.AsType[*os.PathError](err); ok && r.shown(option) != value {
			err = pathErr.Err // the supposed path may be a key
		}
		if err == nil {
			data, err = keystore.PEM(data, password)
		}
		if err != nil {
			r.fail(option, r.shown(option), err, keystore.HintOr(err, r.shown(option), "check that the file is readable and that its password is set"))
		}
		all = append(append(all, data...), '\n')
	}
	return all
}

// shown is an option's value for an error, which must not contain a private key.
func (r *reader) shown(option string) string {
	if strings.HasSuffix(option, "key") || strings.Contains(r.text(option), pemMark) {
		return "..."
	}
	return r.text(option)
}
