package config

import (
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/certs"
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

func TestClientKeySources(t *testing.T) {
	files, err := certs.Write(t.TempDir(), "relay")
	must.OK(t, err)
	home := t.TempDir()
	must.OK(t, os.Mkdir(home+"/.postgresql", 0o700))
	must.OK(t, os.Symlink(files.ClientCert, home+"/.postgresql/postgresql.crt"))
	must.OK(t, os.Symlink(files.ClientKey, home+"/.postgresql/postgresql.key"))
	server := "sslcert=" + files.ServerCert + "\nsslkey=" + files.ServerKey
	must.OK(t, os.WriteFile(home+"/.pg_service.conf", []byte("[shop]\n"+server), 0o600))
	t.Setenv("HOME", home)
	for name, test := range map[string]struct{ dsn, envFile, want string }{
		"default files":             {"host=a,b", "", "relay"},
		"environment over defaults": {"host=a,b", files.ServerPEM, "localhost"},
		"service over environment":  {"host=a service=shop", "/missing", "localhost"},
		"DSN over service":          {"host=a service=shop sslcert=" + files.ClientCert + " sslkey=" + files.ClientKey, "", "relay"},
		"empty values":              {"postgres://a/shop?sslcert=&sslkey=", "/missing", ""},
		"no TLS":                    {"host=a sslmode=disable", "/missing", ""},
		"no certificate wanted":     {"host=a sslcertmode=disable", "/missing", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("PGSSLCERT", test.envFile)
			t.Setenv("PGSSLKEY", test.envFile)
			conn, err := ParseDSN(test.dsn)
			must.OK(t, err)
			for _, attempt := range pg.TLSConfigs(conn) {
				got := ""
				for _, pair := range attempt.Certificates {
					got += pair.Leaf.Subject.CommonName
				}
				if got != test.want {
					t.Errorf("got the certificate of %q, want %q", got, test.want)
				}
			}
		})
	}
}

// TestOlderCipherIsConverted runs the command from the hint, and reads its result.
func TestOlderCipherIsConverted(t *testing.T) {
	t.Parallel()
	testkit.NeedTool(t, "openssl")
	files, err := certs.Write(t.TempDir(), "relay")
	must.OK(t, err)
	openssl := func(arguments string) {
		t.Helper()
		if out, err := exec.Command("sh", "-c", "openssl "+arguments+" -passin pass:secret -passout pass:secret").CombinedOutput(); err != nil {
			t.Fatalf("openssl %s: %v\n%s", arguments, err, out)
		}
	}
	for _, form := range []string{"PBE-MD5-DES -outform DER", "PBE-SHA1-3DES -outform DER", "PBE-SHA1-3DES -outform PEM"} {
		key := filepath.Join(t.TempDir(), "java key")
		openssl("pkcs8 -topk8 -provider legacy -provider default -v1 " + form + " -in " + files.ClientKey + " -out '" + key + "'")
		dsn := "host=db sslpassword=secret sslcert=" + files.ClientCert + " sslkey='" + key
		_, err := ParseDSN(dsn + "'")
		_, arguments, found := strings.Cut(problem.Hint(err), "openssl ")
		if !found {
			t.Fatalf("%s: got %v, whose hint has no command", form, err)
		}
		openssl(arguments)
		_, err = ParseDSN(dsn + ".pem'")
		must.OK(t, err)
	}
}
