package startup

import (
	"context"
	"testing"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// TestWaitingReplicaKeepsProducers checks that a relay that has waited for Debezium clears the checkpoint's producers,
// unless another relay has got the slot first.
func TestWaitingReplicaKeepsProducers(t *testing.T) {
	t.Parallel()
	for holder, want := range map[string]int{"Debezium Streaming": 0, "walpost/outbox/other": 1} {
		t.Run(holder, func(t *testing.T) {
			t.Parallel()
			dsn := testkit.Postgres(t, 0).NewDB(t)
			name := testkit.Unique("waiting")
			testkit.Exec(t, dsn, "create schema walpost", "create publication p")
			testkit.Exec(t, dsn, checkpoint.Statements()...)
			testkit.Exec(t, dsn, "select pg_create_logical_replication_slot('"+name+"', 'pgoutput')",
				`insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, producers)
				 values ('`+name+`', '1', 1, '0/1', '', '{7/1}')`)
			at, err := pg.ParseDSN(dsn)
			must.OK(t, err)
			stream, err := pg.ConnectReplication(t.Context(), pg.ReplicationConfig(at, holder))
			must.OK(t, err)
			defer func() { _ = stream.Close(context.Background()) }()
			must.OK(t, pglogrepl.StartReplication(t.Context(), stream, name, 0, pglogrepl.StartReplicationOptions{
				PluginArgs: []string{"proto_version '1'", "publication_names 'p'"},
			}))

			c := &Checks{
				Config: &config.Config{}, Outbox: &tables.Outbox{}, Kafka: &sink.Kafka{}, Log: zap.NewNop(),
				Hosts: pg.NewHosts(at, name, "walpost/test"), Store: checkpoint.NewStore(at, name, "walpost/test"),
			}
			defer c.Store.Close(context.Background())
			c.Config.Postgres.Slot = name
			c.Outbox.Predecessor = struct{ tables.Predecessor }{}
			c.NoteHolder(slot.ErrStranger)
			err = c.awaitRelease(t.Context())
			if (err == nil) != (want > 0) {
				t.Errorf("awaitRelease returned %v", err)
			}
			stored, err := c.Store.Load(t.Context())
			must.OK(t, err)
			if len(stored.Producers) != want {
				t.Errorf("the checkpoint has the producers %v, want %d", stored.Producers, want)
			}
		})
	}
}
