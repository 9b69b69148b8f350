package e2e

import (
	"fmt"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// keyPassword has characters that URLs escape in different ways.
const keyPassword = "open sesame+1"

// keyFormats are the openssl commands that convert plain.key. The password login has no key.
var keyFormats = map[string]string{
	"password":        "",
	"PEM":             "pkey -in plain.key",
	"encrypted PEM":   "pkcs8 -topk8 -in plain.key -passout env:SECRET",
	"traditional PEM": "ec -aes256 -in plain.key -passout env:SECRET",
	"DER":             "pkcs8 -topk8 -nocrypt -in plain.key -outform DER",
	"PKCS 12":         "pkcs12 -export -name user -inkey plain.key -in client.crt -passout env:SECRET",
}

// TestLogins takes each kind of credentials from each source through check, run, a reconnect and a rotation.
func TestLogins(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	testkit.NeedTool(t, "openssl")
	onMajors(t, func(t *testing.T, major int) {
		for format, convert := range keyFormats {
			for _, source := range []string{"DSN", "DSN file", "connector"} {
				t.Run(format+" from "+source, func(t *testing.T) {
					t.Parallel()
					newLogin(t, major, convert, source).exercise()
				})
			}
		}
	})
}

// login is a server that accepts only the newest credentials of the role "relay".
type login struct {
	*outbox
	server     *pgserver.Server
	dir        string
	convert    string // see keyFormats
	given      string // where walpost finds the credentials
	generation int
}

func newLogin(t *testing.T, major int, convert, given string) *login {
	server := testkit.PrivatePostgres(t, pgserver.Options{Major: major, TLS: true, FsyncOff: true})
	l := &login{outbox: bareDebezium(t, server.DSN("postgres")), server: server, dir: t.TempDir(), convert: convert, given: given}
	l.createTopic("order")
	l.exec("create role relay login superuser")
	method := "cert"
	if convert == "" {
		method = "scram-sha-256"
	}
	hba := "local all all trust\nhost all postgres 127.0.0.1/32 trust\nhostssl all relay 127.0.0.1/32 " + method + "\n"
	must.OK(t, os.WriteFile(query[string](l.outbox, "show hba_file"), []byte(hba), 0o644))
	return l
}

func (l *login) exercise() {
	flags := l.issueCredentials()
	stdout, stderr, code := l.runPlain(append([]string{"check", "-o", "json"}, flags...)...)
	if expires := strings.Contains(stdout, diagnose.RenewClient); code != 0 || expires != (l.convert != "") {
		l.t.Fatalf("check: exit code %d, warns of the certificate's expiry: %v\n%s%s", code, expires, stdout, stderr)
	}
	r := l.startDebezium([]string{"run"}, flags)
	published := 0
	publish := func() {
		l.debeziumRows(published+1, 10, 3)
		published += 10
		r.awaitPublished(uint64(published))
		r.awaitReady()
	}
	const disconnect = `select pg_terminate_backend(pid, 10000) from pg_stat_activity where usename = 'relay'`
	publish()
	l.exec(disconnect)
	publish()
	if l.convert != "" || l.given == "DSN file" { // other passwords are read once
		l.issueCredentials()
		l.exec(disconnect)
		publish()
	}
	r.stop()
	l.noRepeats("order", published)
}

// issueCredentials replaces the role's credentials, on the server and in the files, and returns walpost's flags.
// The certificate is self-signed, and expires within a day.
func (l *login) issueCredentials() []string {
	l.generation++
	params := map[string]string{"user": "relay", "sslmode": "verify-full", "sslrootcert": l.server.CAFile()}
	if l.convert == "" {
		params["password"] = fmt.Sprint("secret ", l.generation)
		l.exec("alter role relay password '" + params["password"] + "'")
	} else {
		l.openssl("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=relay -keyout plain.key -out client.crt")
		l.openssl(l.convert + " -out client.key")
		maps.Copy(params, map[string]string{"sslcert": l.dir + "/client.crt", "sslkey": l.dir + "/client.key", "sslpassword": keyPassword})
		certificate, err := os.ReadFile(params["sslcert"])
		must.OK(l.t, err)
		must.OK(l.t, os.WriteFile(query[string](l.outbox, "show data_directory")+"/clients.crt", certificate, 0o644))
		l.exec("alter system set ssl_ca_file = 'clients.crt'")
	}
	loaded := query[string](l.outbox, "select pg_conf_load_time()::text")
	l.exec("select pg_reload_conf()")
	testkit.Await(l.t, "the reload", func() bool { return query[string](l.outbox, "select pg_conf_load_time()::text") != loaded })
	return l.configure(params)
}

// configure returns the flags that give walpost these parameters. The DSN has a second host, which makes the
// relay survey its servers.
func (l *login) configure(params map[string]string) []string {
	address := fmt.Sprintf("postgres://%s,localhost:%d/postgres?connect_timeout=10", l.server.Addr(), l.server.Port())
	keywords := fmt.Sprintf("host=127.0.0.1 port=%d dbname=postgres", l.server.Port())
	keys := map[string]string{}
	for name, value := range params {
		address += "&" + name + "=" + url.PathEscape(value)
		keywords += " " + name + "='" + value + "'"
		keys["database."+name] = value
	}
	withoutDSN := *l.outbox
	withoutDSN.dsn = ""
	switch l.given {
	case "DSN":
		return slices.Concat(withoutDSN.flags(), []string{"--dsn", address})
	case "DSN file":
		must.OK(l.t, os.WriteFile(l.dir+"/dsn", []byte(keywords), 0o600))
		return slices.Concat(withoutDSN.flags(), []string{"--dsn-file", l.dir + "/dsn"})
	}
	connector, worker := l.connectorFiles(keys)
	return []string{"--debezium", connector, "--worker", worker}
}

func (l *login) openssl(arguments string) {
	cmd := exec.Command("openssl", strings.Fields(arguments)...)
	cmd.Dir = l.dir
	cmd.Env = append(os.Environ(), "SECRET="+keyPassword)
	if out, err := cmd.CombinedOutput(); err != nil {
		l.t.Fatalf("openssl %s: %v\n%s", arguments, err, out)
	}
}
