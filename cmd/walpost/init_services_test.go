package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestSecondService follows the hint of a second service's init. Both services then publish, each as its own role.
func TestSecondService(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	server := testkit.PrivatePostgres(t, pgserver.Options{Major: slices.Max(testkit.Majors(t)), FsyncOff: true})
	testkit.Exec(t, server.DSN("postgres"), "create role owner login replication", "create role kilns login replication", "create role glazes login replication")
	var (
		lossy      = regexp.MustCompile(`drop |owner to`)
		command    = regexp.MustCompile(`as role (\w+),.* "walpost ([^"]+)"`)
		membership = regexp.MustCompile(`(?:grant|revoke) \w+ (?:to|from) \w+`)
	)
	for i, c := range []struct {
		name, creator, source string // the creator runs the first service's init
		ownTable              bool   // the second service already has an outbox
	}{
		{"created by a service", "kilns", "slot", false},
		{"polling beside a slot", "kilns", "poll", false},
		{"created by the database owner", "owner", "slot", true},
		{"created by a superuser", pgserver.Superuser, "slot", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := fmt.Sprint("db", i)
			testkit.Exec(t, server.DSN("postgres"), "create database "+db+" owner owner", "grant create on database "+db+" to kilns, glazes")
			admin := server.DSN(db)
			testkit.Exec(t, admin, "create schema kilns authorization "+c.creator, "create schema glazes authorization glazes")
			if c.ownTable {
				testkit.Exec(t, server.DSNAs(db, "glazes", ""), "create table glazes.outbox (event_id uuid primary key, aggregate_type text not null, aggregate_id text not null, event_type text not null, payload jsonb, occurred_at timestamptz)")
			}
			env := func(service, role string) []string {
				list := []string{"WALPOST_DSN=" + server.DSNAs(db, role, ""), "WALPOST_SLOT=" + db + service, "WALPOST_TABLE=" + service + ".outbox", "WALPOST_ADMIN_LISTEN=off"}
				if service == "glazes" && c.source == "poll" {
					return append(list, "WALPOST_SOURCE=poll")
				}
				return append(list, "WALPOST_PUBLICATION="+service)
			}
			if got := execute(t, env("kilns", c.creator), "init", "--create-table", "--grant-relay", "kilns", "--grant-writer", "kilns"); got.code != 0 {
				t.Fatalf("%+v", got)
			}
			if got := execute(t, env("kilns", pgserver.Superuser), "status"); c.creator == "kilns" && (got.code == 0 || lossy.MatchString(got.stdout+got.stderr)) {
				t.Errorf("an administrator's status: %+v", got)
			}

			refused := execute(t, env("glazes", "glazes"), "init", fmt.Sprint("--create-table=", !c.ownTable))
			hinted := command.FindStringSubmatch(refused.stderr)
			if refused.code == 0 || hinted == nil || lossy.MatchString(refused.stderr) {
				t.Fatalf("%+v", refused)
			}
			statements := membership.FindAllString(refused.stderr, -1)
			if (len(statements) == 0) != (c.creator == pgserver.Superuser) {
				t.Fatalf("membership in the hint: %q", statements)
			}
			testkit.Exec(t, admin, statements[:len(statements)/2]...)
			if got := execute(t, env("glazes", hinted[1]), strings.Fields(hinted[2])...); got.code != 0 {
				t.Fatalf("%s\n%+v", refused.stderr, got)
			}
			testkit.Exec(t, admin, statements[len(statements)/2:]...)

			for _, service := range []string{"kilns", "glazes"} {
				testkit.Exec(t, server.DSNAs(db, service, ""), "insert into "+service+".outbox (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at) values (gen_random_uuid(), 'a', '1', 'E', '{}', now())")
				ctx, stop := context.WithCancel(t.Context())
				var stdout, stderr testkit.Output
				var code int
				done := make(chan struct{})
				go func() {
					defer close(done)
					defer stop()
					code = run(ctx, []string{"run", "--sink", "stdout"}, env(service, service), nil, &stdout, &stderr)
				}()
				testkit.Await(t, "a record or the relay's exit", func() bool { return stdout.String() != "" || ctx.Err() != nil })
				stop()
				if <-done; code != 0 || stdout.String() == "" {
					t.Errorf("%s: exit code %d\n%s", service, code, stderr.String())
				}
				var saves bool
				must.OK(t, testkit.Connect(t, server.DSNAs(db, service, "")).QueryRow(t.Context(), "select has_table_privilege('walpost.checkpoint', 'update')").Scan(&saves))
				if !saves {
					t.Errorf("%s may not save its checkpoint", service)
				}
			}
		})
	}
}
