package connectorconfig

import (
	"net/url"
	"time"

	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/router"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/sink"
)

// ConverterSpec is a converter by its Java class, with its options, prefix
// removed.
type ConverterSpec struct {
	Class   string
	Options map[string]string
}

// Database says how to connect.
type Database struct {
	Hostname, User, Password, Name string
	Port                           int
	Security                       url.Values // sslmode, channel_binding and the like
	SSLRootCert, SSLCert, SSLKey   string
	SSLPassword                    string

	VerifyFull bool // a token is sent, and Security would not verify the server
}

// Kafka is what the file, or the worker's, says about the producer.
type Kafka struct {
	Brokers      []string
	TopicConfigs map[string]string
	TopicGroups  []sink.TopicGroup
}

// Spec is a connector's configuration as walpost understands it.
type Spec struct {
	Name     string // of the connector
	Server   bool   // it is Debezium Server's file
	Strimzi  bool   // it is a KafkaConnector, which Strimzi's operator runs
	Partial  bool   // only what Convert keeps: connection, slot, publication and brokers are walpost's own options
	Database Database
	Kafka    Kafka

	SlotName              string
	SlotDropOnStop        bool
	SlotFailover          bool
	StatusInterval        time.Duration
	PublicationName       string
	PublicationAutocreate string // disabled, all_tables, filtered, no_tables
	PublishViaRoot        bool
	SkippedOperations     string // as written; t
	HasSkipped            bool   // a publication that is made leaves them out, which came with 3.6

	// Tables selects tables: lists of regular expressions over schema.table (and
	// schema), whole name, without regard to case.
	SchemaInclude, SchemaExclude []string
	TableInclude, TableExclude   []string

	// SnapshotSelects are queries for the rows of a snapshot, by schema.table.
	SnapshotSelects map[string]string
	SnapshotMode    string // initial, no_data, initial_only, always, when_needed
	// SnapshotInclude are regular expressions over schema.table, of which one has to match each outbox table;
	// none: they do.
	SnapshotInclude []string

	HeartbeatInterval time.Duration
	HeartbeatQuery    string
	SignalTables      []string // signal.data.collection, as schema.table
	FlushManual       bool     // lsn.flush.mode=manual: nothing is confirmed

	Key, Value, Header ConverterSpec
	Router             router.Options // without the converters, RunID and DatabaseName
	Modes              column.Modes
	Version            string // emulated: see debezium.version
	ApicurioVersion    int    // debezium.apicurio_version, or 0
	// ReproduceDebugText allows StringConverter on what it prints as Java's debug
	// text: bytea, and structs.
	ReproduceDebugText bool
	// Tolerant says that Kafka Connect leaves out changes of tables beside the outbox that the converters do not take.
	Tolerant bool
	// StorageTopics are those in which Kafka Connect keeps its own state, where the files give them unusual names.
	StorageTopics []string
	// RegistersNothing makes the converters look schemas up where they would register them. No key sets it.
	RegistersNothing bool

	noContextHeaders bool

	overlay []Overlay
	kept    []keptKey
	unread  []keptKey // values for walpost's own options that could not be read here
}

// Selects says that some list of the connector's chooses tables.
func (s *Spec) Selects() bool {
	return len(s.SchemaInclude)+len(s.SchemaExclude)+len(s.TableInclude)+len(s.TableExclude) > 0
}

// DropsID says that a transform can take the header id away, by which events are found in Kafka.
func (s *Spec) DropsID() bool { return transform.Drops(s.Router.After, router.IDHeader) }

// Stamps says that a transform writes the connector's clock into events.
func (s *Spec) Stamps() bool {
	return s.Router.FieldEventTimestamp == "" && transform.Stamps(s.Router.After)
}
