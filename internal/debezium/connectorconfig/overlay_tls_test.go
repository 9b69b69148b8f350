package connectorconfig

import (
	"net/url"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestUnusedCertificate: a template for several environments names a file that only those with TLS have.
func TestUnusedCertificate(t *testing.T) {
	t.Parallel()
	for mode, named := range map[string]bool{"disable": false, "verify-full": true} {
		d := Database{Hostname: "db", Port: 5432, Name: "shop", Security: url.Values{"sslmode": {mode}}, SSLRootCert: "ca.pem"}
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
		{map[string]string{"database.ssl": "false"}, ""}, // so that PGSSLMODE applies
		{map[string]string{"database.sslmode": "prefer"}, ""},
		{map[string]string{"database.sslmode": "disable"}, "sslmode=disable"},
		{map[string]string{"database.channelBinding": "require", "driver.channelBinding": "prefer"}, "channel_binding=require"},
		{map[string]string{"driver.requireAuth": "scram-sha-256", "driver.gssEncMode": "disable"}, "require_auth=scram-sha-256"},
		{map[string]string{"database.sslmode": "require", "database.sslfactory": "org.postgresql.ssl.DefaultJavaSSLFactory"}, "sslmode=verify-ca"},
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

func TestUntranslatableDriverKeyIsRefused(t *testing.T) {
	t.Parallel()
	for key, value := range map[string]string{
		"driver.gssEncMode": "require", "database.socketFactory": "a.B", "driver.sslfactory": "a.B", "database.sslhostnameverifier": "a.B",
	} {
		_, report, _ := readMap(t, map[string]string{key: value})
		if got := entry(t, report, key).Decision; got != Refused {
			t.Errorf("%s=%s is %s", key, value, got)
		}
	}
}
