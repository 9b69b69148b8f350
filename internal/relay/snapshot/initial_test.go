package snapshot

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

// TestSnapshotWithoutNamedTopics: the topics of the rows only save a look at others. A snapshot begins without them, too, but not
// where only a connection was lost. They are asked of the tables that it reads: a role may need no right to a partition.
func TestSnapshotWithoutNamedTopics(t *testing.T) {
	t.Parallel()
	dsn, name := testkit.Postgres(t, 0).NewDB(t), testkit.Unique("named")
	testkit.Exec(t, dsn, "create table outbox (event_id uuid, aggregate_type text, aggregate_id text, event_type text, payload text) partition by list (event_type)",
		"create table outbox_a partition of outbox default", "create publication p for table outbox")
	cfg := &config.Config{Topic: "<aggregate_type>", Sink: config.SinkKafka}
	cfg.Postgres.Slot, cfg.Postgres.Publication, cfg.Postgres.Tables = name, "p", []config.Table{{Schema: "public", Name: "outbox"}, {Schema: "public", Name: "outbox_a"}}
	cfg.Postgres.Snapshot = config.SnapshotInitial
	own := tables.Own(cfg)
	at, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	var asked []*catalog.Definition
	own.Predecessor = predecessor{topics: func(_ context.Context, tables []*catalog.Definition) (map[string]bool, error) {
		if asked == nil {
			asked = tables
			return nil, io.ErrUnexpectedEOF
		}
		return nil, errors.New("permission denied")
	}}
	r := &Reader{Config: cfg, Log: zap.NewNop(), Outbox: own, Failed: func(*pgx.ConnConfig, error) {}, Spare: new(pg.Spare), Hosts: pg.NewHosts(at, name, "walpost/test"), Application: "walpost/test"}
	r.Store = checkpoint.NewStore(at, name, "walpost/test")
	defer r.Store.Close(t.Context())
	if _, err := r.Initial(t.Context()); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("after a lost connection the snapshot began without the topics: %v", err)
	}
	snapshot, err := r.Initial(t.Context())
	must.OK(t, err)
	snapshot.Close(t.Context())
	if len(asked) != 1 || asked[0].Name != "outbox" {
		t.Errorf("asked for the topics of %v", asked)
	}
}

// predecessor is a tables.Predecessor with given answers.
type predecessor struct {
	topics    func(context.Context, []*catalog.Definition) (map[string]bool, error)
	published func(context.Context) (published, known bool, why string)
}

func (predecessor) Delivered() *dedup.Since { return &dedup.Since{} }

func (p predecessor) TopicsOfRows(ctx context.Context, defs []*catalog.Definition) (map[string]bool, error) {
	return p.topics(ctx, defs)
}

func (p predecessor) PublishedOlder(ctx context.Context, _ *pgx.Conn) (published, known bool, why string) {
	return p.published(ctx)
}
