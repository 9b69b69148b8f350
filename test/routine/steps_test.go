package routine

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proc"
)

// step is something that a DBA does to an installation.
type step func(t *testing.T, in *installation)

// steps returns a step that performs several in turn.
func steps(all ...step) step {
	return func(t *testing.T, in *installation) {
		for _, each := range all {
			each(t, in)
		}
	}
}

// sql returns a step that runs each text as one transaction of the superuser. "select emit(TIME)" writes events.
// The texts are templates, in which a day is counted from the day of the installation:
//
//	{{heap}}         the outbox table, or its default partition
//	{{publication}}  the publication's name
//	{{day N}}        the start of a day
//	{{partition N}}  the name of that day's partition
//	{{bounds N}}     its clause "for values"
func sql(texts ...string) step {
	return func(t *testing.T, in *installation) {
		t.Helper()
		for _, text := range texts {
			testkit.Exec(t, in.dsnOf(pgserver.Superuser), in.expand(t, text))
		}
	}
}

// moveAndAttach returns a step that moves a day's rows from the default partition to a new table, and attaches that.
func moveAndAttach(day int) step {
	return sql(fmt.Sprintf(`
		create table {{partition %[1]d}} (like outbox_events including all);
		with moved as (delete from outbox_events_default where created_at = {{day %[1]d}} returning *)
		insert into {{partition %[1]d}} select * from moved;
		alter table outbox_events attach partition {{partition %[1]d}} {{bounds %[1]d}}`, day),
		fmt.Sprintf(`select 1 / count(*) from {{partition %d}}`, day))
}

// loadPartman puts the outbox under the management of pg_partman, unless it already is.
func loadPartman(t *testing.T, in *installation) {
	if queryValue[bool](t, in, `select to_regnamespace('partman') is not null`) {
		return
	}
	testkit.LoadPartman(t, in.dsnOf(pgserver.Superuser))
	sql(`insert into partman.part_config (parent_table, control, partition_type, partition_interval, datetime_string)
		values ('public.outbox_events', 'created_at', 'native', '1 day', 'YYYY_MM_DD')`)(t, in)
}

// repackIdentitySQL gives pg_repack's copy of a table a replica identity. Without one, a publication of all tables makes
// PostgreSQL refuse the deletes that pg_repack replays there, whoever reads that publication.
const repackIdentitySQL = `
create function identify_copy() returns event_trigger language plpgsql as $$
declare
  created text;
begin
  for created in select object_identity from pg_event_trigger_ddl_commands() where schema_name = 'repack' loop
    execute 'alter table ' || created || ' replica identity full';
  end loop;
end $$;
create event trigger identify_copy on ddl_command_end when tag in ('CREATE TABLE AS') execute function identify_copy()`

func loadRepack(t *testing.T, in *installation) {
	in.repackProgram = testkit.LoadRepack(t, in.dsnOf(pgserver.Superuser))
	sql(repackIdentitySQL)(t, in)
}

// repack runs pg_repack on the outbox and its partitions. The program skips some tables with only a warning.
func repack(t *testing.T, in *installation) {
	const fileSQL = `select pg_relation_filenode('{{heap}}')`
	before := queryValue[uint32](t, in, fileSQL)
	host, port, err := net.SplitHostPort(in.endpoint.Addr())
	must.OK(t, err)
	env := append(proc.Env(), "PGHOST="+host, "PGPORT="+port, "PGUSER="+pgserver.Superuser, "PGPASSWORD="+password) // it takes no DSN
	out, err := proc.Run(t.Context(), proc.Self(), env, in.repackProgram, "--dbname", database, "--parent-table", "outbox_events")
	must.OK(t, err)
	if queryValue[uint32](t, in, fileSQL) == before {
		t.Fatalf("pg_repack has not rewritten the table:\n%s", out)
	}
}

// rotatePassword replaces the relay's password, and terminates its sessions so that it needs the new one.
func rotatePassword(t *testing.T, in *installation) {
	sql(`alter role walpost_relay password 'rotated'`)(t, in)
	in.writeRelayDSN(t, "rotated")
	sql(`select pg_terminate_backend(pid) from pg_stat_activity where usename = 'walpost_relay'`)(t, in)
}

func restartPostgres(t *testing.T, in *installation) {
	must.OK(t, in.server.Restart(testkit.Context(t), pgserver.Fast))
	in.queries.Reset()
}

// addStandby starts a standby, and waits until it has a usable copy of the slot.
func addStandby(t *testing.T, in *installation) {
	standby, err := in.server.Standby(t.Context(), pgserver.StandbyOptions{SyncSlots: true})
	must.OK(t, err)
	in.scope.Cleanup(func() { must.OK(in.scope, standby.Close()) })
	in.standby = standby
	conn := testkit.Connect(t, standby.DSN(database))
	await(t, "the slot on the standby", func(ctx context.Context) error {
		sql(`select pg_log_standby_snapshot()`)(t, in) // otherwise the slot's restart position moves only every 15 seconds
		var name string
		return conn.QueryRow(ctx, `select slot_name from pg_replication_slots where synced and not temporary and invalidation_reason is null`).Scan(&name)
	})
}

// switchOver shuts the primary down, promotes the standby, and points the database's address at it.
func switchOver(t *testing.T, in *installation) {
	must.OK(t, in.server.Stop(testkit.Context(t), pgserver.Fast))
	promoted := in.standby
	must.OK(t, promoted.Promote(t.Context()))
	in.endpoint.Route(func(int) string { return promoted.Addr() })
	in.queries.Reset()
	in.server = promoted
	in.standby = nil
}

// replaceRelay starts a second relay, and stops the first once the second is ready to take over.
func replaceRelay(t *testing.T, in *installation) {
	old := in.relay
	in.relay = in.startRelay()
	await(t, "the new relay to stand by", func(ctx context.Context) error {
		status, err := in.relay.Status(ctx)
		if err == nil && !status.StandbyReady {
			return errors.New(describe(status))
		}
		return err
	})
	stopRelay(t, old)
}

func restartBroker(t *testing.T, in *installation) {
	must.OK(t, in.kafka.awaitRestart())
}
