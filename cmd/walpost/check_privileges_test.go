package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestCheckPrivilegesAfterInit(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	const secured = "alter table outbox_events enable row level security;"
	line := regexp.MustCompile(`(?m)^\s*(\w+)\s+privileges\s`)
	for name, c := range map[string]struct{ init, sql, check, want string }{
		"no checkpoint":                    {"--checkpoint=false", "select", "", "pass"},
		"row security":                     {"", secured, "", "warn"},
		"row security, snapshot":           {"", secured, "--snapshot=initial", "fail"},
		"row security, delivered snapshot": {"", secured + "update walpost.checkpoint set snapshot = 'delivered'", "--snapshot=initial", "warn"},
	} {
		t.Run(name, func(t *testing.T) {
			role := testkit.Unique("relay")
			dsn, env := installationWith(t, "create role "+role+" login replication password 'x'", "{}")
			if got := execute(t, env, strings.Fields("init --create-table --grant-relay "+role+" "+c.init)...); got.code != 0 {
				t.Fatalf("%+v", got)
			}
			testkit.Exec(t, dsn, c.sql)
			got := execute(t, append(env, "WALPOST_DSN="+testkit.Postgres(t, 0).DSNAs(testkit.Connect(t, dsn).Config().Database, role, "x")), strings.Fields("check "+c.check)...)
			if found := line.FindStringSubmatch(got.stdout); found == nil || found[1] != c.want {
				t.Errorf("want %s: %+v", c.want, got)
			}
		})
	}
}
