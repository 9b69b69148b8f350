package e2e

import (
	"bytes"
	"context"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proxy"
)

// query returns one value.
func query[T any](o *outbox, sql string, args ...any) T {
	o.t.Helper()
	var v T
	if err := o.db.QueryRow(o.t.Context(), sql, args...).Scan(&v); err != nil {
		o.t.Fatalf("%s: %v", sql, err)
	}
	return v
}

// viaProxy returns the outbox whose relay reaches PostgreSQL through a proxy.
func (o *outbox) viaProxy() (*outbox, *proxy.Proxy) {
	o.t.Helper()
	u, err := url.Parse(o.dsn)
	must.OK(o.t, err)
	p := newProxy(o.t, u.Host)
	u.Host = p.Addr()
	other := *o
	other.dsn = u.String()
	return &other, p
}

func newProxy(t *testing.T, target string) *proxy.Proxy {
	t.Helper()
	p, err := proxy.New(target)
	must.OK(t, err)
	t.Cleanup(p.Close)
	return p
}

// withParam adds a parameter to the relay's connection string.
func (o *outbox) withParam(name, value string) *outbox {
	o.t.Helper()
	u, err := url.Parse(o.dsn)
	must.OK(o.t, err)
	q := u.Query()
	q.Set(name, value)
	u.RawQuery = strings.ReplaceAll(q.Encode(), "+", "%20")
	other := *o
	other.dsn = u.String()
	return &other
}

// reconnect gives the test a new connection after the server was gone.
func (o *outbox) reconnect() { o.db = testkit.Connect(o.t, o.dsn) }

// execAfter runs a statement when the test's context has ended.
func execAfter(t *testing.T, dsn, sql string) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		t.Error(err)
		return
	}
	defer conn.Close(ctx)
	if _, err := conn.Exec(ctx, sql); err != nil {
		t.Errorf("%s: %v", sql, err)
	}
}

// onMajors runs a test on each PostgreSQL version of the matrix.
func onMajors(t *testing.T, f func(t *testing.T, major int)) {
	for _, major := range testkit.Majors(t) {
		t.Run("pg"+itoa(major), func(t *testing.T) {
			t.Parallel()
			f(t, major)
		})
	}
}

// restore copies what a dump of the other database has.
func (o *outbox) restore(old *outbox, more ...string) {
	o.t.Helper()
	for _, table := range append(more, "walpost.checkpoint", "walpost.checkpoint_offset", o.table) {
		var rows bytes.Buffer
		_, err := old.db.PgConn().CopyTo(o.t.Context(), &rows, "copy "+table+" to stdout")
		must.OK(o.t, err)
		_, err = o.db.PgConn().CopyFrom(o.t.Context(), &rows, "copy "+table+" from stdin")
		must.OK(o.t, err)
	}
	for _, table := range append(more, o.table) {
		o.exec(`select setval(pg_get_serial_sequence('` + table + `', 'seq'), max(seq)) from ` + table)
	}
}

// limited is the outbox for a role that has these grants and no others.
func (o *outbox) limited(grants ...string) *outbox {
	o.t.Helper()
	role := testkit.Unique("operator")
	o.exec(`create role ` + role + ` login replication password 'secret'`)
	o.t.Cleanup(func() {
		execAfter(o.t, o.dsn, `drop owned by `+role)
		execAfter(o.t, o.dsn, `drop role `+role)
	})
	for _, grant := range grants {
		o.exec(grant + ` to ` + role)
	}
	other := *o
	other.dsn = testkit.Postgres(o.t, kafkaMajor).DSNAs(query[string](o, `select current_database()`), role, "secret")
	other.db = testkit.Connect(o.t, other.dsn)
	return &other
}

// copied is the outbox in a copy of its server's disk.
func (o *outbox) copied(server *pgserver.Server) *outbox {
	o.t.Helper()
	snapshot, err := server.Snapshot(o.t.Context())
	must.OK(o.t, err)
	return o.at(testkit.PrivatePostgres(o.t, pgserver.Options{Major: server.Major(), FsyncOff: true, Data: snapshot.Data()}))
}

// statements runs them one by one, each in a transaction of its own.
func (o *outbox) statements(sql string) {
	o.t.Helper()
	for _, one := range strings.Split(strings.ReplaceAll(sql, "PUB", o.slot), "; ") {
		o.exec(one)
	}
}

// scramLogin are the flags for a listener with SASL.
func scramLogin(t *testing.T) []string {
	t.Helper()
	password := filepath.Join(t.TempDir(), "password")
	must.OK(t, os.WriteFile(password, []byte(kafkaserver.Password), 0o600))
	return []string{"--kafka-sasl-mechanism", "SCRAM-SHA-256", "--kafka-sasl-username", kafkaserver.User, "--kafka-sasl-password-file", password}
}

// asRole returns the outbox with a relay that connects as another role.
func (o *outbox) asRole(role string) *outbox {
	other := *o
	_, host, _ := strings.Cut(o.dsn, "@")
	other.dsn = "postgres://" + role + "@" + host
	return &other
}
