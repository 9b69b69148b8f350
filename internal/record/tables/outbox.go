package tables

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// Outbox is the outbox of one slot or cursor. It is safe for concurrent use. Own and debezium.NewOutbox create one.
type Outbox struct {
	Mapping
	Traits

	fitting  atomic.Pointer[map[layout]bool] // the tables that fitted the mapping at the last Select
	waiting  atomic.Pointer[Set]             // Selection.Waiting at the last adoption; nil before the first
	followed atomic.Bool                     // a relay has a Selector
}

// Mapping is walpost's own configuration or a connector's file.
type Mapping interface {
	// Validate makes the checks that need no server.
	Validate() error
	// Match compares the patterns or lists with the catalog.
	Match(context.Context, *pgx.Conn) (Found, error)
	// Selects reports whether the patterns or lists would select a table of that name.
	Selects(catalog.Table) bool
	// Adopt makes tables known to all translators of the mapping.
	Adopt(context.Context, *pgx.Conn, []catalog.Table) error
	// Adopted returns the tables that the translators know, including those that were dropped since.
	Adopted() []catalog.Table
	// Beyond returns what the mapping publishes besides the outbox's events.
	Beyond(context.Context, *pgx.Conn) (Beyond, error)

	// Fits returns an error if the rows of an adopted table yield no records.
	Fits(*decoder.Relation) error
	// IDColumn returns the column with the event id, or "".
	IDColumn(*decoder.Relation) string
	// KeyColumn returns the column with the record's key, or "".
	KeyColumn(*decoder.Relation) string
	// Probe routes an invented row of an adopted table. A connector puts routedBy, unless it is empty, in route.by.field.
	Probe(rel *decoder.Relation, routedBy string) []route.Probe

	// NewTranslator returns a translator of the adopted tables, for one goroutine.
	NewTranslator() (route.Translator, error)
	// NewComparingTranslator is NewTranslator for records that must not be published. It registers no schema, and makes
	// a record even if the registry lacks its schema; see route.LacksSchema.
	NewComparingTranslator() (route.Translator, error)
	// NewPlanningTranslator is the same, except that it fails for a lacking schema that NewTranslator would not register.
	NewPlanningTranslator() (route.Translator, error)
	// StreamTranslator returns the translator of a relay's stream, and its heartbeat, which may be nil.
	// The translator reads the catalog through lend.
	StreamTranslator(lend pg.Lender) (route.Translator, *route.Heartbeat, error)
}

// Traits are the settings in which mappings differ.
type Traits struct {
	Slot, Publication string
	TimeZone          string // retention.time_zone

	Named       []catalog.Table // the tables that postgres.tables names in full
	HasPatterns bool            // patterns or a connector's lists select tables, which can change at any time
	Connector   bool            // the mapping is a connector's, whose publication may filter rows and have other tables

	Messages bool // logical messages yield records
	Updates  bool // updates can yield records
	NoID     bool // records can lack the id header, which identifies an event in Kafka
	Timed    bool // no record's timestamp is older than its commit

	// Template is the topic template with topics.map, in its stored form. A connector has none.
	Template string
	// Routing has the settings that decide an event's topic and key, by name.
	Routing map[string]string
	// Topics reports whether events can be routed to a topic.
	Topics func(name string) bool
	// Produces reports whether the routing can give a topic, whatever topics.allow says.
	Produces func(name string) bool
	// AskTopics lets a broker create missing topics.
	AskTopics bool
	// TopicGroups are a connector's topic.creation.groups.
	TopicGroups []sink.TopicGroup

	// SnapshotMode is a connector's snapshot.mode. If it is empty, postgres.snapshot alone decides.
	SnapshotMode string
	// SnapshotSelects are the queries of the initial snapshot, by schema.table.
	SnapshotSelects map[string]string
	// Awaited reports that the tables were created after this process had started, so that they have no older rows.
	Awaited bool

	Failover    bool // standbys may synchronize a new slot
	ConfirmNone bool // the slot never moves
	DropsSlot   bool // slot.drop.on.stop is set, so stopping Debezium drops its slot

	// ConnectorSlot is a connector's slot.name. It differs from Slot if the relay reads a copy.
	ConnectorSlot string

	// HeartbeatQuery runs at each HeartbeatInterval, if both are set.
	HeartbeatQuery    string
	HeartbeatInterval time.Duration

	// Predecessor is the tool that may have published from the slot before walpost, or nil.
	Predecessor Predecessor
}

// Predecessor is another tool whose slot walpost takes over.
type Predecessor interface {
	// Delivered returns where the tool may have left records that it has not confirmed. The caller sets the time.
	Delivered() *dedup.Since
	// TopicsOfRows returns the topics of the tables' rows, or nil if they cannot be determined.
	TopicsOfRows(context.Context, []*catalog.Definition) (map[string]bool, error)
	// PublishedOlder reports whether the tool has published the rows from before the slot, whether that is known, and why.
	PublishedOlder(context.Context, *pgx.Conn) (published, known bool, why string)
}

// Translator returns a new translator, after adopting the selected tables if that has not happened yet.
func (o *Outbox) Translator(ctx context.Context, conn *pgx.Conn) (route.Translator, error) {
	if err := o.adoptOnce(ctx, conn); err != nil {
		return nil, err
	}
	return o.NewTranslator()
}

// PlanningTranslator is Translator with NewPlanningTranslator.
func (o *Outbox) PlanningTranslator(ctx context.Context, conn *pgx.Conn) (route.Translator, error) {
	if err := o.adoptOnce(ctx, conn); err != nil {
		return nil, err
	}
	return o.NewPlanningTranslator()
}

// CheckTable is Fits for a table in the catalog.
func (o *Outbox) CheckTable(def *catalog.Definition) error {
	return rows.CheckDefinition(def, o.Fits, o.Publication)
}

// BeginsWithSnapshot reports whether a relay's first start publishes the existing rows.
func (o *Outbox) BeginsWithSnapshot(cfg *config.Config) bool {
	byMode := o.SnapshotMode != "" && o.SnapshotMode != "no_data"
	return cfg.Postgres.Snapshot == config.SnapshotInitial || byMode && cfg.Origin("postgres.snapshot") == "default"
}
