package connectorconfig

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestUnusedCertificate: a template for several environments names a file that only those with TLS have.
func TestUnusedCertificate(t *testing.T) {
	t.Parallel()
	for mode, named := range map[string]bool{"disable": false, "verify-full": true} {
		d := Database{Hostname: "db", Port: 5432, Name: "shop", SSLMode: mode, SSLRootCert: "ca.pem"}
		if dsn := d.dsn(false); strings.Contains(dsn, "ca.pem") != named {
			t.Errorf("%s: %s", mode, dsn)
		}
	}
}

func TestStrongerTLSKeyHolds(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		keys map[string]string
		want string
	}{
		{map[string]string{"database.ssl": "false"}, "sslmode=prefer"},
		{map[string]string{"database.ssl": "true"}, "sslmode=verify-full"},
		{map[string]string{"database.ssl": "true", "database.sslmode": "disable"}, "sslmode=require"},
		{map[string]string{"database.ssl": "false", "database.sslmode": "verify-ca"}, "sslmode=verify-ca"},
		{map[string]string{"driver.ssl": "true", "driver.sslfactory": "org.postgresql.ssl.NonValidatingFactory"}, "sslmode=require"},
		{map[string]string{"driver.sslmode": "disable", "database.sslmode": "verify-full"}, "sslmode=verify-full"},
		{map[string]string{"driver.sslmode": "verify-full", "driver.sslrootcert": "ca.pem", "database.sslmode": "disable"}, "sslmode=verify-full&sslrootcert=ca.pem"},
	} {
		spec, _, err := readMap(t, test.keys)
		must.OK(t, err)
		if _, got, _ := strings.Cut(spec.Database.dsn(false), "?"); got != test.want {
			t.Errorf("%v: got %s, want %s", test.keys, got, test.want)
		}
	}
}
