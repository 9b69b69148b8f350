package config

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/testkit/certs"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestRootFileVerifiesTheChain checks every source of sslrootcert with the modes that verify only the chain.
func TestRootFileVerifiesTheChain(t *testing.T) {
	ours, err := certs.Write(t.TempDir(), "relay")
	must.OK(t, err)
	theirs, err := certs.Write(t.TempDir(), "relay")
	must.OK(t, err)
	authority, err := os.ReadFile(ours.CA)
	must.OK(t, err)
	home := t.TempDir()
	root := filepath.Join(home, ".postgresql", "root.crt")
	must.OK(t, os.Mkdir(filepath.Dir(root), 0o700))
	must.OK(t, os.WriteFile(root, append([]byte(byteOrderMark), authority...), 0o600))
	services := filepath.Join(home, "services")
	must.OK(t, os.WriteFile(services, []byte("[shop]\nsslmode=require\nsslrootcert="+root), 0o600))

	for name, test := range map[string]struct {
		dsn string
		env map[string]string
	}{
		"verify-ca":    {dsn: "host=db sslmode=verify-ca sslrootcert=" + root},
		"require":      {dsn: "postgres://db/shop?sslmode=require&sslrootcert=" + root},
		"direct":       {dsn: "host=db sslnegotiation=direct sslrootcert=" + root},
		"service":      {dsn: "host=db service=shop servicefile=" + services},
		"spaces":       {dsn: "postgres://db/shop?service=shop &servicefile=" + services + "& sslrootcert=" + root},
		"spaced path":  {dsn: "postgres://db/shop?sslrootcert=" + root + " &sslmode=require"},
		"environment":  {env: map[string]string{"PGHOST": "db", "PGSSLMODE": "require", "PGSSLROOTCERT": root}},
		"default file": {dsn: "host=db sslmode=require", env: map[string]string{"HOME": home}},
	} {
		t.Run(name, func(t *testing.T) {
			for variable, value := range test.env {
				t.Setenv(variable, value)
			}
			conn, err := ParseDSN(test.dsn)
			must.OK(t, err)
			verify := conn.TLSConfig.VerifyPeerCertificate
			if verify == nil || len(conn.Fallbacks) > 0 {
				t.Fatal("the server's certificate is not verified")
			}
			for server, trusted := range map[string]bool{ours.ServerPEM: true, theirs.ServerPEM: false} {
				pair, err := tls.LoadX509KeyPair(server, server)
				must.OK(t, err)
				if err := verify(pair.Certificate, nil); (err == nil) != trusted {
					t.Errorf("a certificate that should be trusted (%t): %v", trusted, err)
				}
			}
		})
	}
}
