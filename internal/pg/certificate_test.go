package pg

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// The key is in the forms that Java's driver takes.
func TestCertificateOfJava(t *testing.T) {
	t.Parallel()
	const store = "../base/keystore/testdata/key."
	data, err := os.ReadFile(store + "pem")
	must.OK(t, err)
	dir := t.TempDir()
	for b, rest := pem.Decode(data); b != nil; b, rest = pem.Decode(rest) {
		name := "cert.der"
		if strings.Contains(b.Type, "KEY") {
			name = "key.pk8"
		}
		must.OK(t, os.WriteFile(filepath.Join(dir, name), b.Bytes, 0o600))
	}
	const dsn = "postgres://u@db/x?sslmode=prefer&sslpassword=changeit&sslkey="
	for name, query := range map[string]string{
		"DER": dir + "/key.pk8&sslcert=" + dir + "/cert.der", "PKCS #12": store + "p12",
	} {
		cfg, err := ParseDSN(dsn + query)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if cfg.TLSConfig == nil || len(cfg.TLSConfig.Certificates) != 1 {
			t.Errorf("%s: no certificate is presented", name)
		}
	}
	if _, err := ParseDSN(strings.Replace(dsn, "changeit", "wrong", 1) + store + "p12"); err == nil || !strings.Contains(err.Error(), "password") {
		t.Errorf("a wrong password: %v", err)
	}
}
