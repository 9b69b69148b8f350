package config

import (
	"cmp"
	"crypto/x509"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/smallfile"
	"github.com/walpost/walpost/internal/pg"
)

const rootCertHint = "correct sslrootcert in the DSN or the connector's database.sslrootcert, and make the PEM file readable by walpost"

// takeRootFile removes the file of root certificates from the DSN and returns its path, or "" if there is none.
// The file is not left to pgx, which skips a certificate that follows a byte order mark.
func (c *connString) takeRootFile() string {
	path := c.resolve("sslrootcert", defaultRootFile())
	if path == "" || path == "system" {
		return ""
	}
	c.set("sslrootcert", "")
	// With root certificates, sslmode=require verifies the chain, as in libpq. Direct negotiation turns prefer into require.
	mode := cmp.Or(c.resolve("sslmode", ""), "prefer")
	if mode == "require" || mode == "prefer" && c.resolve("sslnegotiation", "") == "direct" {
		c.set("sslmode", "verify-ca")
	}
	return path
}

// defaultRootFile returns libpq's default file of root certificates, if it exists.
func defaultRootFile() string {
	home, err := os.UserHomeDir()
	if err != nil {
		return ""
	}
	path := filepath.Join(home, ".postgresql", "root.crt")
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}

// setRoots makes conn trust the certificates in a file. Errors do not quote the path, because it may be part of a password.
func setRoots(conn *pgx.ConnConfig, path string) error {
	attempts := pg.TLSConfigs(conn)
	if path == "" || len(attempts) == 0 {
		return nil
	}
	text, err := smallfile.Read(path)
	if err != nil {
		return pg.BadDSN("the sslrootcert file cannot be read", rootCertHint)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return pg.BadDSN("sslrootcert contains no certificate", rootCertHint)
	}
	for _, attempt := range attempts {
		attempt.RootCAs = roots
	}
	return nil
}
