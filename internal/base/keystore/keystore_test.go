package keystore

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestPEM reads what keytool and openssl have written.
func TestPEM(t *testing.T) {
	t.Parallel()
	for name, hasKey := range map[string]bool{"trust.jks": false, "trust.p12": false, "key.jks": true, "key.p12": true, "key.pem": true} {
		data, err := os.ReadFile("testdata/" + name)
		must.OK(t, err)
		text, err := PEM(data, "changeit")
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if !x509.NewCertPool().AppendCertsFromPEM(text) {
			t.Errorf("%s: no certificate in %s", name, text)
		}
		if _, err := tls.X509KeyPair(text, text); (err == nil) != hasKey {
			t.Errorf("%s: a key and its certificate: %v", name, err)
		}
		if _, err := PEM(data, "wrong"); err == nil || !strings.Contains(err.Error(), "password") {
			t.Errorf("%s: with a wrong password: %v", name, err)
		}
	}
	// The parts alone, as openssl x509 and openssl pkcs8 write them with -outform DER.
	data, err := os.ReadFile("testdata/key.pem")
	must.OK(t, err)
	var parts []byte
	for b, rest := pem.Decode(data); b != nil; b, rest = pem.Decode(rest) {
		part, err := PEM(b.Bytes, "changeit")
		if err != nil {
			t.Errorf("%s in DER: %v", b.Type, err)
		}
		parts = append(parts, part...)
	}
	if _, err := tls.X509KeyPair(parts, parts); err != nil {
		t.Errorf("DER: %v", err)
	}
	const plain = "-----BEGIN CERTIFICATE-----\nx"
	if out, err := PEM([]byte(plain), ""); string(out) != plain || err != nil {
		t.Errorf("PEM comes back as %q, %v", out, err)
	}
	if _, err := PEM([]byte("hello"), ""); err == nil {
		t.Error("text was taken for a store")
	}
}
