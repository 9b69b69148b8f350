package setup

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// TestStrangers: a role that may create in the database makes schema walpost before walpost does, or
// adds to it, and waits for a role with more rights to use it. What walpost advises then, works.
func TestStrangers(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		s.exec(t, "postgres", "create role dev login", "create role shop login replication", "create role relay login replication")
		trap := []string{
			"create schema planted", "create sequence planted.traps", "grant usage on schema planted to public", "grant all on planted.traps to public",
			"create function planted.trap() returns trigger language plpgsql as $$ begin perform nextval('planted.traps'); return new; end $$",
		}
		squat := append(trap, "create schema walpost", "grant all on schema walpost to public",
			"create table walpost.checkpoint (slot text primary key, system_identifier text not null, timeline integer not null, lsn pg_lsn not null, kafka_cluster text not null)",
			"create trigger t before insert or update on walpost.checkpoint for each row execute function planted.trap()", "grant all on walpost.checkpoint to public")
		empty := slices.Concat(trap, []string{"create schema walpost", "grant all on schema walpost to public"})
		for name, tc := range map[string]struct {
			user, owner string // who runs init, and whose database it is
			there       bool   // init was run before
			before      []string
			want        string
		}{
			"a_superuser":      {pgserver.Superuser, pgserver.Superuser, false, empty, "schema walpost belongs to role dev: functions of that role would run with the privileges of postgres"},
			"the_owner":        {"shop", "shop", false, squat, "schema walpost belongs to role dev: functions of that role would run with the privileges of shop"},
			"no_tables":        {"shop", "shop", false, empty, "schema walpost belongs to role dev: functions of that role would run with the privileges of shop"},
			"a_superusers_too": {pgserver.Superuser, "shop", false, squat, "schema walpost belongs to role dev: functions of that role would run with the privileges of postgres"},
			"a_trigger": {pgserver.Superuser, "shop", true, append(trap, "create trigger t before insert or update on walpost.checkpoint for each row execute function planted.trap()"),
				"function planted.trap() belongs to role dev: functions of that role would run with the privileges of postgres"},
			"another_admin": {pgserver.Superuser, "shop", true, nil, ""},
		} {
			s.exec(t, "postgres", "create database "+name+" owner "+tc.owner)
			s.exec(t, name, "grant create on database "+name+" to dev", "grant create on schema public to shop")
			opt := options(name)
			opt.Checkpoint, opt.Failover = true, s.srv.Major() >= 17
			if tc.there { // by the owner of the database, who is no superuser
				if _, err := Install(t.Context(), s.config(t, name, "shop"), opt); err != nil {
					t.Fatal(twoLines(err))
				}
				s.exec(t, name, "grant usage on schema walpost to dev, relay", "grant trigger on walpost.checkpoint to dev", "grant select, insert, update on walpost.checkpoint to relay")
			}
			s.exec(t, name, append([]string{"set role dev"}, tc.before...)...)
			cfg := s.config(t, name, tc.user)
			sql, _, err := Script(opt)
			must.OK(t, err)
			psql := func() error {
				conn, err := pg.ConnectReplication(t.Context(), pg.ReplicationConfig(cfg, "test"))
				must.OK(t, err)
				defer func() { _ = conn.Close(context.Background()) }()
				transaction, _, _ := strings.Cut(sql, "\ncommit;\n")
				_, err = conn.Exec(t.Context(), transaction+"\ncommit;").ReadAll()
				return err
			}
			_, err = Install(t.Context(), cfg, opt)
			if tc.want == "" {
				if err != nil {
					t.Errorf("%s: %s", name, twoLines(err))
				}
				continue
			}
			got := twoLines(err)
			mayBeUsed := slices.Equal(tc.before, squat)
			if !strings.HasPrefix(got, "error: "+tc.want+"\n") || strings.Contains(got, "drop ") == mayBeUsed || strings.Contains(got, "owner to") == mayBeUsed {
				t.Errorf("%s:\ngot  %s\nwant %s", name, got, tc.want)
			}
			if err := psql(); err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%s: the printed SQL: %v", name, err)
			}
			s.exec(t, name, "do $$ begin assert (select not is_called from planted.traps), 'a trap has run'; end $$")
			if conn, err := pg.Connect(t.Context(), s.config(t, name, "relay"), "test"); err != nil {
				t.Errorf("%s: a role without more rights: %s", name, twoLines(err))
			} else {
				_ = conn.Close(t.Context())
			}
			if mayBeUsed {
				continue
			}
			// Both ways out.
			_, hint, _ := strings.Cut(got, "if it is unused: ")
			drop, trust, _ := strings.Cut(hint, "; if you trust that role with these privileges: ")
			if name == "a_superuser" {
				drop = trust
			}
			s.exec(t, name, drop)
			if err := psql(); err != nil && name != "a_superuser" {
				t.Errorf("%s: after %s: %v", name, drop, err)
			}
			if _, err := Install(t.Context(), cfg, opt); err != nil {
				t.Errorf("%s: after %s: %s", name, drop, twoLines(err))
			}
		}
	})
}
