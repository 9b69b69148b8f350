package startup

import (
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/snapshot"
	"github.com/walpost/walpost/internal/source/topology"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// Checks are the steps before the sessions of one relay. Each remembers whether it is done.
type Checks struct {
	Config      *config.Config
	Outbox      *tables.Outbox
	Selector    catalog.Selector // nil: the configuration names all tables
	Hosts       *pg.Hosts
	Spare       *pg.Spare
	Servers     *topology.Follower
	Store       *checkpoint.Store
	Snapshots   *snapshot.Reader
	Kafka       *sink.Kafka // nil: the sink is another one
	Application string      // application_name
	ReadOnly    bool        // the relay confirms nothing
	Log         *zap.Logger

	schemaCheckedOn     *pgx.ConnConfig // see checkSchema
	held                *heldSlot       // see NoteHolder
	predecessorsChecked bool
	onlyReader          bool // at the start, no other slot or cursor had read the tables
	topicNoted          bool // the topic template
}
