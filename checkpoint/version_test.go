package checkpoint_test

import (
	"context"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

const version1 = `create schema walpost;
create table walpost.checkpoint (slot text primary key, system_identifier text not null, timeline integer not null, lsn pg_lsn not null,
  kafka_cluster text not null, updated_at timestamptz not null default now(), owner text not null default '', epoch bigint not null default 0);
create table walpost.checkpoint_offset (slot text not null, topic text not null, partition integer not null, log_offset bigint not null,
  primary key (slot, topic, partition))`

// migrate runs Store.Migrate with a DSN, and returns the state afterwards.
func migrate(t *testing.T, dsn string) (checkpoint.Schema, error) {
	cfg, err := pg.ParseDSN(dsn)
	if err != nil {
		return checkpoint.Schema{}, err
	}
	s := checkpoint.NewStore(cfg, "orders", "test")
	defer s.Close(t.Context())
	_, after, err := s.Migrate(t.Context())
	return after, err
}

// newRole creates a role, and returns its name as an identifier and its DSN.
func newRole(t *testing.T, dsn string) (role, roleDSN string) {
	name := testkit.Unique("role") + ` "X"`
	role = pg.QuoteIdent(name)
	testkit.Exec(t, dsn, "create role "+role+" login password 'x'")
	t.Cleanup(func() {
		conn, err := pgx.Connect(context.Background(), dsn)
		must.OK(t, err)
		_, err = conn.Exec(context.Background(), "reassign owned by "+role+" to current_user; drop owned by "+role+"; drop role "+role)
		must.OK(t, err)
		must.OK(t, conn.Close(context.Background()))
	})
	u, err := url.Parse(dsn)
	must.OK(t, err)
	u.User = url.UserPassword(name, "x")
	return role, u.String()
}

func texts(t *testing.T, conn *pgx.Conn, query string, args ...any) (list []string) {
	t.Helper()
	must.OK(t, conn.QueryRow(t.Context(), "select array("+query+" order by 1)", args...).Scan(&list))
	return list
}

func TestMigrateKeepsOwnerAndPrivileges(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	db := testkit.Connect(t, dsn)
	owner, _ := newRole(t, dsn)
	relay, relayDSN := newRole(t, dsn)
	reader, _ := newRole(t, dsn)
	model, _ := newRole(t, dsn)
	testkit.Exec(t, dsn, "alter database "+db.Config().Database+" owner to "+owner, "set role "+owner, version1,
		"grant select, insert, update, delete on all tables in schema walpost to "+relay, "grant select on all tables in schema walpost to "+reader)

	if got, err := migrate(t, relayDSN); err != nil || got.Version != 1 || got.Check() == nil {
		t.Errorf("a role that may not even use the schema: %+v, %v", got, err)
	}
	if got, err := migrate(t, dsn); err != nil || got.Version != 5 || got.Check() != nil || got.Migration() != "" {
		t.Fatalf("a superuser: %+v, %v", got, err)
	}
	if others := texts(t, db, `select name::text from (select relname, relowner, relnamespace from pg_class union select proname, proowner, pronamespace from pg_proc) o (name, owner, schema)
		where schema = 'walpost'::regnamespace and owner <> $1::text::regrole`, owner); len(others) > 0 {
		t.Errorf("these have another owner: %q", others)
	}
	privileges := func(role string) []string {
		return texts(t, db, `select concat_ws(' ', relname, attname, privilege_type) from pg_class c,
			lateral (select null, relacl union all select attname, attacl from pg_attribute where attrelid = c.oid) a (attname, acl), aclexplode(acl)
			where relnamespace = 'walpost'::regnamespace and grantee = $1::text::regrole`, role)
	}
	testkit.Exec(t, dsn, checkpoint.Grants(model)...)
	if diff := cmp.Diff(privileges(model), privileges(relay)); diff != "" {
		t.Errorf("the relay's privileges (-Grants +got):\n%s", diff)
	}
	testkit.Exec(t, dsn, "drop owned by "+model, "grant select on all tables in schema walpost to "+model)
	if diff := cmp.Diff(privileges(model), privileges(reader)); diff != "" {
		t.Errorf("the reader's privileges (-want +got):\n%s", diff)
	}

	fresh := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, fresh, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	const columns = `select concat_ws(' ', table_name, column_name, udt_name, is_nullable, column_default) from information_schema.columns where table_schema = 'walpost'`
	if diff := cmp.Diff(texts(t, testkit.Connect(t, fresh), columns), texts(t, db, columns)); diff != "" {
		t.Errorf("columns (-new installation +upgraded):\n%s", diff)
	}
}

// A lock makes the upgrade fail without a trace. Afterwards several relays upgrade at once, also as behind a pooler.
func TestMigrateBesideOthers(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, version1)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, "begin; select from walpost.checkpoint_offset")
	if got, err := migrate(t, dsn); pg.SQLState(err) != "55P03" || got.Version != 1 {
		t.Errorf("behind a lock: %+v, %v", got, err)
	}
	testkit.ExecOn(t, db, "rollback")
	if added := texts(t, db, "select attname::text from pg_attribute where attrelid = 'walpost.checkpoint'::regclass and attnum > 8"); len(added) > 0 {
		t.Errorf("a failed upgrade has added %q", added)
	}
	var relays sync.WaitGroup
	for _, dsn := range []string{dsn, dsn, pg.Pooled(dsn)} {
		relays.Go(func() {
			// On a busy machine, one may time out behind another.
			if got, err := migrate(t, dsn); pg.SQLState(err) != "55P03" && (err != nil || got.Version != 5) {
				t.Errorf("beside other relays: %+v, %v", got, err)
			}
		})
	}
	relays.Wait()
	if got, err := checkpoint.ReadSchema(t.Context(), db); err != nil || got.Version != 5 || got.Check() != nil {
		t.Errorf("afterwards: %+v, %v", got, err)
	}
}

func TestMigrateAndTheStoredVersion(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	db := testkit.Connect(t, dsn)
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	for _, c := range []struct {
		name, change, comment string
		incomplete            bool
	}{
		{"a new installation", "select", "walpost schema version 5", false},
		{"no version", "comment on table walpost.checkpoint is null", "walpost schema version 5", false},
		{"no version, and a dropped table", "comment on table walpost.checkpoint is null; drop table walpost.quarantine", "walpost schema version 5", true},
		{"a newer version", "comment on table walpost.checkpoint is 'walpost schema version 99'", "walpost schema version 99", false},
	} {
		testkit.Exec(t, dsn, c.change)
		if got, err := migrate(t, dsn); err != nil || (got.Check() != nil) != c.incomplete {
			t.Errorf("%s: %+v, %v", c.name, got, err)
		}
		for _, after := range []string{"Migrate", "Upgrade"} {
			if got := strings.Join(texts(t, db, "select coalesce(obj_description('walpost.checkpoint'::regclass, 'pg_class'), '')"), ""); got != c.comment {
				t.Errorf("%s, after %s: %q", c.name, after, got)
			}
			testkit.Exec(t, dsn, checkpoint.Upgrade()...)
		}
	}
}
