package connectorconfig

import (
	"strings"
	"testing"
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
