package takeovercmd

import (
	"testing"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// slotWithEvent starts a server whose slot "s" has one unread event.
func slotWithEvent(t *testing.T) (*config.Config, *pgx.Conn) {
	t.Helper()
	dsn := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true}).DSN("postgres")
	testkit.Exec(t, dsn,
		"create table outbox (id uuid primary key default gen_random_uuid(), aggregatetype text, aggregateid text, type text, payload text)",
		"create table other (id int primary key)", "create publication s for all tables", "select pg_create_logical_replication_slot('s', 'pgoutput')",
		"insert into outbox (aggregatetype, aggregateid, payload) values ('order', '1', '{}')")
	return &config.Config{Sink: config.SinkKafka, Postgres: config.Postgres{DSN: dsn, Slot: "s", Publication: "s"}}, testkit.Connect(t, dsn)
}

// TestNoteTakeover: the checkpoint follows the slot only where Debezium has had it since. Else an operator may have moved
// the slot, or made it anew, and the relay has to see that.
func TestNoteTakeover(t *testing.T) {
	t.Parallel()
	cfg, conn := slotWithEvent(t)
	testkit.Exec(t, cfg.Postgres.DSN, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	info, err := slot.Inspect(t.Context(), conn, "s")
	must.OK(t, err)
	at := *info.ConfirmedFlushLSN
	const before = pglogrepl.LSN(100)
	for name, test := range map[string]struct {
		stored pglogrepl.LSN
		held   bool
		want   pglogrepl.LSN
	}{
		"nothing is known": {0, false, before},
		"older":            {before - 1, false, before},
		"newer":            {before + 1, false, at},
		"until now":        {0, true, at},
	} {
		testkit.Exec(t, cfg.Postgres.DSN, "delete from walpost.checkpoint", "insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, producers) values ('s', '7', 1, '"+before.String()+"', '', '{1/0}')")
		s := &command.Session{Config: cfg, Conn: conn}
		must.OK(t, noteTakeover(t.Context(), s, test.stored, test.held))
		c, err := checkpoint.Read(t.Context(), conn, "s")
		if err != nil || c.LSN != test.want || len(c.Producers) > 0 {
			t.Errorf("%s: the checkpoint is at %s, want %s; producers %v, %v", name, c.LSN, test.want, c.Producers, err)
		}
	}
}
