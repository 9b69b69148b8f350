package config

import (
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// Masked is shown in the place of a secret.
const Masked = "********"

// The values of Config.Sink.
const (
	SinkKafka  = "kafka"
	SinkStdout = "stdout"
)

// The values of Config.Source.
const (
	SourceSlot    = "slot"
	SourcePoll    = "poll"
	SourceMessage = "message"
)

// The values of Postgres.Snapshot.
const (
	SnapshotNone    = "none"
	SnapshotInitial = "initial"
)

// The values of Postgres.OnLostSlot.
const (
	LostSlotStop    = "stop"
	LostSlotRecover = "recover"
)

// The SASL mechanisms that can be configured.
const (
	SASLPlain       = "PLAIN"
	SASLScramSHA256 = "SCRAM-SHA-256"
	SASLScramSHA512 = "SCRAM-SHA-512"
)

// Config is the complete configuration, checked.
type Config struct {
	Postgres   Postgres
	Kafka      Kafka
	Topic      string // template of the topic name
	Topics     Topics
	Records    Records
	Quarantine Quarantine
	Retention  Retention
	Guard      Guard
	Relay      Relay
	Source     string // where events come from
	Sink       string // SinkKafka or SinkStdout
	Admin      Admin
	Debezium   Debezium
	Log        Log

	// File is the configuration file that was read; empty when there was none.
	File string
	// Warnings are worth a line on stderr and stop nothing.
	Warnings []Warning

	origins map[string]Origin
	reread  map[string]func() string
	// shownDSN is Postgres.DSN with its secrets masked.
	shownDSN string
}

// Quarantine is what happens to events that Kafka refuses.
type Quarantine struct {
	Enabled           bool
	MaxEvents         int
	MaxBytes          Size
	TopicMissingAfter time.Duration
	InARow            int
	ByReference       bool
}

// Retention is how long published rows stay in the outbox tables.
type Retention struct {
	Published       time.Duration // 0: for ever
	Interval        time.Duration // between two times that the relay deletes some
	TimeColumn      string        // column that tells when a row was written; empty: the table tells
	TimeZone        string        // of a time column without one; empty: unknown
	Condition       string        // that a row must meet to be deleted, unless its Table has one
	PartitionsAhead int
	// OnlyWalpostDeletes is the operator's declaration that nothing else deletes outbox rows.
	OnlyWalpostDeletes bool
}

// Guard is about the WAL that the slot holds back.
type Guard struct {
	WALBudget  Size   // 0: only the server sets a limit
	OnCritical string // GuardHold or GuardRelease
}

// What happens minutes before the limit is reached.
const (
	GuardHold    = "hold"    // nothing: the server or the disk decides
	GuardRelease = "release" // the slot lets the WAL go; the table has the events
)

// Postgres is what is read from, and how.
type Postgres struct {
	DSN             string // may be empty: the driver then uses the PG* variables alone
	Slot            string
	Publication     string
	Tables          []Table
	StatusInterval  time.Duration // longest time between two status updates
	ConfirmInterval time.Duration // shortest time between two confirmations
	PollInterval    time.Duration // how often slot, publication and tables are looked at
	Streaming       bool          // large transactions are read with protocol 2
	OnLostSlot      string        // LostSlotStop or LostSlotRecover
	Snapshot        string        // SnapshotNone or SnapshotInitial
	SnapshotOrder   string        // column or expression; empty: the table tells
	MarkColumn      string        // with SourcePoll: has the time when a row was published; empty: there is none
	Token           DatabaseToken
	Shares          int // with MarkColumn: into how many parts the aggregates are divided
	// ByLists says that a connector's lists select the tables without naming them all. The command sets it.
	ByLists bool
	// PublicationChosen says that the catalog has decided Publication, for a connector that names none. The command sets it.
	PublicationChosen bool
	// Owners is the check that precedes each read of an outbox table. The command sets it.
	Owners pg.OwnerCheck
	// InFile are the file's entries, if a flag or a variable has replaced them in Tables.
	InFile []Table
}

// Kafka is where events go.
type Kafka struct {
	Brokers         []string // each host:port
	ClientID        string
	Compression     string // none, gzip, snappy, lz4, zstd
	Partitioner     string // murmur2, crc32, fnv1a, kafkajs-legacy
	MaxBatchBytes   Size
	MaxRequestBytes Size
	MaxInFlight     int
	RequestTimeout  time.Duration
	OnLostRecords   string // LostWait or LostContinue
	Fence           bool
	TLS             TLS
	SASL            SASL
}

// MaxInFlight is the highest value of kafka.max_in_flight.
const MaxInFlight = 5

// What a topic does after Kafka has lost records of it.
const (
	LostWait     = "wait"     // its new events are quarantined until the gap is backfilled or given up
	LostContinue = "continue" // its new events are published, ahead of the lost ones
)

// TLS of the connections to the brokers. The files are named, not held: they
// can be replaced while the relay runs.
type TLS struct {
	Enabled            bool
	CAFile             string
	CAPassword         string // of CAFile, where it is a store of Java's
	CertFile           string
	KeyFile            string
	KeyPassword        string // of KeyFile, where it is encrypted or a store
	ServerName         string
	SkipHostnameVerify bool
	InsecureSkipVerify bool
}

// SASL of the connections to the brokers; none when Mechanism is empty.
type SASL struct {
	Mechanism      string
	Username       string
	Password       string
	AllowPlaintext bool // a password or a token without TLS
	OAuth          OAuth
	AWS            AWS
}

// Topics says which topics may be written and created. Partitions and
// ReplicationFactor are -1 where the broker's default holds.
type Topics struct {
	Map               map[string]string // topic templates, by the value of a placeholder
	Allow             []string          // names, or patterns with *, ? and [a-z]; empty allows all
	Lossy             []string          // like Allow: those whose compaction or short retention is intended
	OnChange          string            // ChangeReport or ChangeRefuse
	Create            bool
	CreateLimit       int // by one process
	Partitions        int
	ReplicationFactor int
	Configs           map[string]string
}

// The values of Topics.OnChange.
const (
	ChangeReport = "report" // a relay with another routing publishes, and reports the change
	ChangeRefuse = "refuse" // it waits until the change is announced
)

// Relay bounds the loop.
type Relay struct {
	InFlightBytes     Size
	MaxEventBytes     Size // of a row, as PostgreSQL sends it
	DrainTimeout      time.Duration
	AutoBackfillBytes Size // of the tables
	BackfillWait      time.Duration
	StayAlive         bool // in place of exit code 4
}

// Admin is the listener of probes and metrics.
type Admin struct {
	Listen        string // empty when there is none
	TopicNames    bool   // metrics have them
	TrustLoopback bool   // a connection from and to the loopback address is local
}

// Debezium is a connector's configuration that is used as it is.
type Debezium struct {
	Config           string // its file; empty when there is none
	Worker           string // the Connect worker's file
	Version          string // the version whose records are emulated
	ContextHeaders   bool
	JavaVersion      int // whose text of numbers is reproduced
	ApicurioVersion  int // of Apicurio's converters; 0: inferred
	ReproduceText    bool
	TraceColumn      string            // a copy of Records.TraceColumn, for Sources.Foreign
	HasDSN           bool              // walpost's own configuration sets postgres.dsn
	Properties       map[string]string // the connector's keys, instead of a file
	PropertiesOrigin string            // where they were read, for messages
}

// Enabled says whether a connector's configuration decides about records.
func (d *Debezium) Enabled() bool { return d.Config != "" || len(d.Properties) > 0 }

// Log is what the log looks like.
type Log struct {
	Level  string // debug, info, warn, error
	Format string // auto, console, json
}

// Warning is a line for stderr, with what to do about it.
type Warning = problem.Error

// ForShare returns the configuration of one share's relay. The name is one of checkpoint.Shares.
func (c *Config) ForShare(name string) *Config {
	one := *c
	one.Postgres.Slot, one.Postgres.Shares = name, 1
	return &one
}
