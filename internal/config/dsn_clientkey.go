package config

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgservicefile"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/keystore"
	"github.com/walpost/walpost/internal/base/smallfile"
	"github.com/walpost/walpost/internal/pg"
)

const clientKeyHint = "correct sslcert, sslkey or sslpassword in the DSN or in the connector's database.ssl* settings, and make the files readable by walpost"

// ParseDSN returns the connection settings of a DSN, with its client certificate. The certificate is not left to pgx,
// which reads few formats, and keeps the result where it can be neither renewed nor checked for expiry.
func ParseDSN(dsn string) (*pgx.ConnConfig, error) {
	conn, err := ParseDSNWithoutKey(dsn)
	if err != nil {
		return nil, err
	}
	c, ok := splitDSN(dsn)
	attempts := pg.TLSConfigs(conn)
	if !ok || len(attempts) == 0 || conn.SSLCertMode == "disable" {
		return conn, nil
	}
	certFile, keyFile := defaultClientFiles()
	certificates, err := readClientKey(c.resolve("sslcert", certFile), c.resolve("sslkey", keyFile), c.resolve("sslpassword", ""))
	if err != nil {
		return nil, err
	}
	for _, attempt := range attempts {
		attempt.Certificates = certificates
	}
	return conn, nil
}

// ParseDSNWithoutKey is like ParseDSN, but does not read the client's certificate and key.
func ParseDSNWithoutKey(dsn string) (*pgx.ConnConfig, error) {
	c, ok := splitDSN(dsn)
	if !ok {
		return pg.ParseDSN(dsn)
	}
	if err := c.applyHostAddr(); err != nil {
		return nil, err
	}
	c.set("sslcert", "")
	c.set("sslkey", "")
	rootFile := c.takeRootFile()
	conn, err := pg.ParseDSN(c.String())
	if err != nil {
		return nil, err
	}
	delete(conn.RuntimeParams, "hostaddr") // pgx would send it to the server as a setting
	if err := setRoots(conn, rootFile); err != nil {
		return nil, err
	}
	return conn, nil
}

// resolve returns a parameter with libpq's precedence: the DSN, its service, the environment, and then fallback.
func (c *connString) resolve(key, fallback string) string {
	if value, ok := c.get(key); ok {
		return value
	}
	if !strings.HasPrefix(key, "service") {
		if value, ok := c.serviceSettings()[key]; ok {
			return value
		}
	}
	return cmp.Or(os.Getenv("PG"+strings.ToUpper(key)), fallback)
}

// serviceSettings returns the parameters of the DSN's service, if it has one. pgx reports a service that cannot be read.
func (c *connString) serviceSettings() map[string]string {
	name := c.resolve("service", "")
	if name == "" {
		return nil
	}
	home, _ := os.UserHomeDir()
	file, err := pgservicefile.ReadServicefile(c.resolve("servicefile", filepath.Join(home, ".pg_service.conf")))
	if err != nil {
		return nil
	}
	service, err := file.GetService(name)
	if err != nil {
		return nil
	}
	return service.Settings
}

// defaultClientFiles returns libpq's default certificate and key, if both exist.
func defaultClientFiles() (certFile, keyFile string) {
	home, homeErr := os.UserHomeDir()
	base := filepath.Join(home, ".postgresql", "postgresql")
	_, certErr := os.Stat(base + ".crt")
	_, keyErr := os.Stat(base + ".key")
	if homeErr != nil || certErr != nil || keyErr != nil {
		return "", ""
	}
	return base + ".crt", base + ".key"
}

// readClientKey returns the client's certificate, or none if no file is named. As in Java's driver, the certificate
// in a keystore overrides certFile. A path that cannot be read is not quoted, because it may be part of a password.
func readClientKey(certFile, keyFile, password string) ([]tls.Certificate, error) {
	if certFile == "" && keyFile == "" {
		return nil, nil
	}
	data, err := smallfile.Read(keyFile)
	if err != nil {
		return nil, pg.BadDSN("sslkey does not name a readable file", clientKeyHint)
	}
	key, err := keystore.PEM(data, password)
	if err != nil {
		return nil, pg.BadDSN("sslkey: "+err.Error(), keystore.HintOr(err, keyFile, clientKeyHint))
	}
	chain := key
	header := []byte("-----BEGIN CERTIFICATE")
	if !bytes.Contains(key, header) || certFile != "" && bytes.Contains(data, header) {
		chain, err = readPEM(smallfile.Read, certFile, password)
		if err != nil {
			return nil, pg.BadDSN("sslcert does not name a readable certificate", clientKeyHint)
		}
	}
	pair, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return nil, pg.BadDSN("sslcert and sslkey are not a valid key pair: "+strings.TrimPrefix(err.Error(), "tls: "), clientKeyHint)
	}
	return []tls.Certificate{pair}, nil
}
