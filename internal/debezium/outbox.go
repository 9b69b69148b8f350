package debezium

import (
	"context"
	"errors"
	"sync"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/columninfo"
	"github.com/walpost/walpost/internal/debezium/registry"
	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot/catalog"
)

// NewOutbox returns the outbox of a connector. It contacts no server, and an invalid connector fails only what needs a
// translator.
func NewOutbox(opt Options) *tables.Outbox {
	spec := opt.Spec
	c := &connector{opt: opt, adopted: &adoptedTables{index: map[catalog.Table]int{}}}
	c.stream = sync.OnceValues(func() (*Translator, error) { return newTranslator(opt, c.adopted, true) })
	allow, _ := route.NewAllow(opt.Allow) // Validate reports the error
	routed := topics(&spec.Router)
	c.topics = func(name string) bool { return routed(name) && allow.Has(name) }
	return &tables.Outbox{Mapping: c, Traits: tables.Traits{
		Slot:              opt.Slot,
		Publication:       spec.PublicationName,
		TimeZone:          opt.TimeZone,
		Named:             opt.Tables,
		HasPatterns:       len(opt.Tables) == 0,
		Connector:         true,
		Messages:          spec.Router.MessageTopics,
		Updates:           true,
		NoID:              spec.DropsID(),
		Timed:             spec.Router.FieldEventTimestamp == "",
		Routing:           spec.Routing(),
		Topics:            c.topics,
		Produces:          routed,
		AskTopics:         true,
		TopicGroups:       spec.Kafka.TopicGroups,
		SnapshotMode:      spec.SnapshotMode,
		SnapshotSelects:   spec.SnapshotSelects,
		Failover:          spec.SlotFailover,
		ConfirmNone:       spec.FlushManual,
		DropsSlot:         spec.SlotDropOnStop,
		ConnectorSlot:     spec.SlotName,
		HeartbeatQuery:    spec.HeartbeatQuery,
		HeartbeatInterval: spec.HeartbeatInterval,
		Predecessor:       c,
	}}
}

// Start makes the checks and changes of a connector's start, and returns its outbox with the tables adopted. An error is
// one of the configuration or the database unless slot.IsPassing accepts it.
func Start(ctx context.Context, opt Options) (*tables.Outbox, error) {
	outbox := NewOutbox(opt)
	if err := outbox.Validate(); err != nil {
		return nil, err
	}
	conn, err := pg.Connect(ctx, opt.Config, opt.Application)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	names, err := start.Run(ctx, conn, start.Options{
		Spec: opt.Spec, Slot: opt.Slot, Tables: opt.Tables, Select: outbox.Selector(true, opt.Log), Look: opt.Look, Log: opt.Log,
	})
	if err != nil {
		return nil, err
	}
	return outbox, outbox.AdoptSelection(ctx, conn, names, nil)
}

// connector is the tables.Mapping of a connector's file, and describes Debezium as the tables.Predecessor.
type connector struct {
	opt     Options
	adopted *adoptedTables
	stream  func() (*Translator, error) // the stream's translator, which also serves the checks
	topics  func(name string) bool
}

func (c *connector) Validate() error {
	_, err := c.stream()
	return err
}

func (c *connector) Match(ctx context.Context, conn *pgx.Conn) (tables.Found, error) {
	return start.Match(ctx, conn, c.opt.Spec)
}

func (c *connector) Beyond(ctx context.Context, conn *pgx.Conn) (tables.Beyond, error) {
	return start.Beyond(ctx, conn, c.opt.Spec, c.opt.Tables)
}

func (c *connector) Selects(table catalog.Table) bool {
	t, err := c.stream()
	return err == nil && t.selection.Captured(table)
}

// Adopt skips a table that does not exist.
func (c *connector) Adopt(ctx context.Context, conn *pgx.Conn, names []catalog.Table) error {
	for _, name := range names {
		if _, known := c.adopted.Lookup(name.Schema, name.Name); known {
			continue
		}
		_, columns, err := columninfo.ByName(ctx, conn, name.Schema, name.Name)
		if errors.Is(err, columninfo.ErrNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		c.adopted.add(name, columns)
	}
	return nil
}

func (c *connector) Adopted() []catalog.Table { return c.adopted.Selected() }

func (c *connector) Fits(rel *decoder.Relation) error {
	t, err := c.stream()
	if err != nil {
		return err
	}
	return t.Fits(rel)
}

func (c *connector) IDColumn(rel *decoder.Relation) string { return c.opt.Spec.Router.IDColumn(rel) }

func (c *connector) KeyColumn(rel *decoder.Relation) string { return c.opt.Spec.Router.KeyColumn(rel) }

func (c *connector) NewTranslator() (route.Translator, error) {
	return newTranslator(c.opt, c.adopted, false)
}

func (c *connector) NewComparingTranslator() (route.Translator, error) {
	return c.readOnly(registry.NewComparing)
}

func (c *connector) NewPlanningTranslator() (route.Translator, error) {
	return c.readOnly(registry.NewPlanning)
}

func (c *connector) readOnly(newConverter converterFunc) (*Translator, error) {
	opt := c.opt
	opt.newConverter = newConverter
	opt.Log = zap.NewNop()
	return newTranslator(opt, c.adopted, false)
}

func (c *connector) StreamTranslator(lend pg.Lender) (route.Translator, *route.Heartbeat, error) {
	t, err := c.stream()
	if err != nil {
		return nil, nil, err
	}
	t.lend = lend
	if c.opt.Spec.HeartbeatInterval <= 0 {
		return t, nil, nil
	}
	heartbeat := &route.Heartbeat{Every: c.opt.Spec.HeartbeatInterval}
	if t.router.Heartbeats() {
		heartbeat.Record = t.Heartbeat
	}
	return t, heartbeat, nil
}

func (c *connector) Delivered() *dedup.Since {
	since := &dedup.Since{Topics: c.topics}
	if c.opt.Spec.Router.FieldEventTimestamp != "" && !c.opt.Spec.Server {
		since.Records = lookBack
	}
	return since
}

func (c *connector) TopicsOfRows(ctx context.Context, defs []*catalog.Definition) (map[string]bool, error) {
	stream, err := c.stream()
	if err != nil {
		return nil, err
	}
	t, err := c.readOnly(registry.NewComparing) // the made-up rows must not name the stream's envelopes, or register schemas
	if err != nil {
		return nil, err
	}
	t.lend = stream.lend
	return t.Named(ctx, defs)
}

// PublishedOlder counts an empty snapshot as published.
func (c *connector) PublishedOlder(ctx context.Context, conn *pgx.Conn) (published, known bool, why string) {
	published, known, why = c.opt.PublishedOlder(ctx, conn)
	if !published && start.IsSnapshotEmpty(ctx, conn, c.opt.Spec, c.opt.Tables) {
		return true, true, "the snapshot's tables have no rows"
	}
	return published, known, why
}
