package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestRotatedPassword: role and password are replaced while the relay runs, in the file of
// the DSN or in libpq's password file, and then all connections are cut.
func TestRotatedPassword(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	server := testkit.PrivatePostgres(t, pgserver.Options{Major: 18, FsyncOff: true, Password: "s3cret"})
	for name, at := range map[string]string{"--dsn-file": "dsn", "PGPASSFILE": "passfile"} {
		t.Run(name, func(t *testing.T) {
			o := newOutboxAt(t, server.DSN("postgres"), testkit.Kafka(t).Addr())
			o.exec(`delete from walpost.gap`) // the other test's slot and publication are none of ours
			o.exec(`update walpost.checkpoint set publication = ''`)
			o.createTopic("order")
			role := testkit.Unique("relay")
			file := filepath.Join(t.TempDir(), at)
			rotate := func(password string) {
				content := server.DSNAs("postgres", role, password)
				if at == "passfile" {
					content = "*:*:*:" + role + ":" + password
				}
				must.OK(t, os.WriteFile(file, []byte(content+"\n"), 0o600))
			}
			o.exec(`create role ` + role + ` login replication password 'first'`)
			o.exec(`grant usage on schema walpost to ` + role)
			o.exec(`grant select, insert, update, delete on all tables in schema walpost to ` + role)
			rotate("first")
			via := *o
			via.dsn = ""
			env := []string{"WALPOST_DSN_FILE=" + file}
			if at == "passfile" {
				env = []string{"PGPASSFILE=" + file, "WALPOST_DSN=" + server.DSNAs("postgres", role, "")}
			}
			r := via.startBinary(binary(t, false), env)
			o.insertMany("order", 1, 10, 3)
			r.awaitPublished(10)
			rotate("second")
			o.exec(`alter role ` + role + ` password 'second'`)
			o.exec(`select pg_terminate_backend(pid) from pg_stat_activity where usename = $1`, role)
			o.insertMany("order", 11, 10, 3)
			r.awaitPublished(20)
			r.awaitReady()
			if strings.Contains(r.logText(), "password authentication failed") {
				t.Error("an old password was tried")
			}
			r.stop()
		})
	}
}

// TestConnectionLimit: the limit that "init --print" proposes is enough for two instances.
func TestConnectionLimit(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	limit := regexp.MustCompile(`connection limit \d+`).FindString(o.must("init", "--print"))
	role := testkit.Unique("relay")
	o.exec(`create role ` + role + ` login replication ` + limit)
	t.Cleanup(func() { execAfter(t, o.dsn, `drop owned by `+role+`; drop role `+role) })
	o.exec(`grant usage on schema walpost to ` + role)
	o.exec(`grant select, insert, update, delete on all tables in schema walpost to ` + role)
	o.exec(`grant select on ` + o.table + ` to ` + role)
	limited := o.asRole(role)
	active, standby := limited.start("--poll-interval", "1s"), limited.start("--poll-interval", "1s")
	for n := range 3 {
		o.insertMany("order", 10*n+1, 10, 3)
		o.awaitCount("order", 10*(n+1))
		if n == 1 {
			o.exec(`select pg_terminate_backend(pid) from pg_stat_activity where usename = $1`, role)
		}
	}
	for _, r := range []*relay{active, standby} {
		if strings.Contains(r.logText(), "too many connections") {
			t.Errorf("%s is not enough", limit)
		}
		r.signal(15)
		r.wait()
	}
}
