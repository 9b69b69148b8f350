package health

import (
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Codes on which code acts. The table kinds has all of them.
const (
	AnotherProgram      = "another_program"
	CheckpointDenied    = "checkpoint_denied"
	Clone               = "copy"
	Gap                 = "gap"
	KafkaConnecting     = "kafka_connecting"
	KafkaRefuses        = "kafka_refuses"
	KafkaSilent         = "kafka_silent"
	KafkaThrottled      = "kafka_throttled"
	KafkaUnreachable    = "kafka_unreachable"
	Misnamed            = "template_taken_back"
	NoRelay             = "no_relay"
	NotPermitted        = "not_permitted"
	OnlyPrinted         = "only_printed"
	Poison              = "poison"
	PostgresRefuses     = "postgres_refuses"
	PostgresUnreachable = "postgres_unreachable"
	Publication         = "publication"
	Quarantined         = "quarantined"
	Recovering          = "recovering"
	RoutingDiffers      = "routing_differs"
	SlotLost            = "slot_lost"
	SlotMissing         = "slot_missing"
	Snapshot            = "snapshot"
	StandbyMissing      = "standby_missing"
	SynchronousStandby  = "synchronous_standby"
	TableLocked         = "table_locked"
	TableUnpublished    = "table_unpublished"
	TooManyConnections  = "too_many_connections"
	TopicMissing        = "topic_missing"
	TwoPrimaries        = "two_primaries"
	WALNearLimit        = "wal_near_limit"
)

// Impact is what a finding means for events.
type Impact int

// The impacts, from the mildest.
const (
	Attention Impact = iota // events flow
	Loses                   // events flow, and earlier ones may be missing
	Delays                  // some events wait
	Stops                   // no events flow
)

// Who can take a next step.
const (
	byOperator = "walpost operator"
	byRelay    = "the relay's PostgreSQL role"
	byOwner    = "table owner"
	byDBA      = "PostgreSQL administrator"
	byKafka    = "Kafka administrator"
)

// kind is what all findings with one code have in common.
type kind struct {
	part    Part
	impact  Impact
	planned bool
	role    string
	cause   string
}

var kinds = map[string]kind{
	// Reasons of /readyz.
	string(Starting):       {Relay, Stops, true, byOperator, "the relay is starting"},
	string(Draining):       {Relay, Stops, true, byOperator, "the relay is shutting down"},
	string(Stopped):        {Relay, Stops, true, byOperator, "the relay has stopped"},
	string(WaitingForSlot): {Relay, Stops, true, byOperator, "the relay is waiting for the slot"},
	Recovering:             {Relay, Stops, true, byOperator, "the relay is running its deduplication scan"},
	"stream_ended":         {Relay, Stops, false, byOperator, "the replication stream has ended"},
	OnlyPrinted:            {Relay, Stops, false, byOperator, "the slot's relay only prints events (--sink stdout)"},
	AnotherProgram:         {Postgres, Stops, false, byOperator, "another program is using the slot"},
	"other_template":       {Relay, Stops, false, byOperator, "this instance has a different topic template"},
	Clone:                  {Postgres, Stops, false, byOwner, "this database is a clone, or has one whose relay is running"},
	KafkaConnecting:        {Kafka, Stops, true, byKafka, "no Kafka broker has responded yet"},
	KafkaUnreachable:       {Kafka, Stops, true, byKafka, "Kafka is unreachable"},
	KafkaSilent:            {Kafka, Stops, true, byKafka, "Kafka is not acknowledging events"},
	KafkaRefuses:           {Kafka, Stops, false, byKafka, "Kafka refuses the relay"},
	KafkaThrottled:         {Kafka, Delays, true, byKafka, "a Kafka quota throttles the relay"},
	sink.Moved:             {Kafka, Attention, false, byOperator, "kafka.brokers leads to a different cluster"},
	TopicMissing:           {Kafka, Delays, false, byKafka, "a topic is missing"},
	sink.Unavailable:       {Kafka, Delays, true, byKafka, "a partition is unavailable"},
	"registry_unreachable": {Registry, Stops, true, byKafka, "the schema registry is unreachable"},
	Gap:                    {Relay, Loses, false, byRelay, "a gap is open, so events may be missing"},
	Poison:                 {Relay, Delays, false, byOperator, "an event can be neither published nor quarantined"},
	sink.NotKept:           {Relay, Stops, false, byOperator, "the quarantine cannot store refused events"},
	Misnamed:               {Relay, Stops, false, byRelay, "the topic template was reverted while events are quarantined"},
	"mapping":              {Relay, Stops, false, byOwner, "a row does not match the mapping"},
	"unsendable_row":       {Postgres, Stops, false, byRelay, "PostgreSQL cannot send a row"},
	PostgresUnreachable:    {Postgres, Stops, true, byDBA, "PostgreSQL is unreachable"},
	"postgres_silent":      {Postgres, Stops, true, byDBA, "PostgreSQL has stopped sending replication messages"},
	PostgresRefuses:        {Postgres, Stops, false, byDBA, "PostgreSQL returns an error"},
	TooManyConnections:     {Postgres, Stops, true, byDBA, "PostgreSQL has reached a connection limit"},
	NotPermitted:           {Postgres, Stops, false, byDBA, "PostgreSQL refuses the role (wrong password or missing privilege)"},
	CheckpointDenied:       {Postgres, Attention, false, byOwner, "the role cannot read walpost's tables"},
	"server_setting":       {Postgres, Stops, false, byDBA, "a PostgreSQL setting is unsuitable"},
	Publication:            {Postgres, Stops, false, byOwner, "the publication is missing or does not cover the outbox"},
	"table":                {Postgres, Stops, false, byOwner, "an outbox table is missing or unsuitable"},
	TableUnpublished:       {Postgres, Delays, false, byOwner, "a selected table is not published"},
	TableLocked:            {Postgres, Stops, true, byDBA, "another session has locked a table"},
	"open_transaction":     {Postgres, Stops, true, byDBA, "an old transaction blocks the relay's snapshot"},
	SynchronousStandby:     {Postgres, Attention, false, byDBA, "every commit waits for the relay"},
	"decode":               {Relay, Stops, false, byOperator, "a replication message cannot be decoded"},
	"protocol":             {Postgres, Stops, false, byOperator, "PostgreSQL sent an unexpected message"},
	StandbyMissing:         {Postgres, Stops, true, byDBA, "PostgreSQL is waiting for a standby server"},
	"standby_behind":       {Postgres, Stops, true, byDBA, "the standby server that the relay reads has stalled"},
	"newer_primary":        {Postgres, Stops, true, byDBA, "the relay is moving to a promoted primary"},
	"stale_primary":        {Postgres, Stops, false, byDBA, "the DSN leads to a former primary"},
	TwoPrimaries:           {Postgres, Stops, false, byDBA, "the DSN leads to two primaries"},
	"another_server":       {Postgres, Stops, false, byDBA, "the address reaches different servers"},
	SlotMissing:            {Postgres, Stops, false, byRelay, "the replication slot is missing"},
	SlotLost:               {Postgres, Stops, false, byRelay, "the replication slot is lost"},
	"slot_unfit":           {Postgres, Stops, false, byOperator, "the replication slot is unsuitable"},
	"foreign_history":      {Postgres, Stops, false, byOperator, "the server's history does not match the relay's"},
	"taken_over":           {Relay, Stops, false, byOperator, "another instance has taken over"},
	"status_locked":        {Relay, Stops, false, byOperator, "the relay does not report its status"},
	"unexpected":           {Relay, Stops, false, byOperator, "the relay encountered an unexpected error"},

	// Findings that do not affect /readyz, or that no instance is there to report.
	NoRelay:               {Relay, Stops, true, byOperator, "no relay is running"},
	"wrong_source":        {Relay, Stops, false, byOperator, "this name has a polling cursor and no slot"},
	"other_kafka":         {Kafka, Stops, false, byOperator, "the relay uses a different Kafka cluster"},
	"schema":              {Postgres, Attention, false, byOwner, "walpost's tables need a migration"},
	"publication_changed": {Postgres, Loses, false, byOperator, "the publication was altered"},
	"older_rows":          {Relay, Loses, false, byRelay, "older outbox rows await a decision"},
	"topic_deleted":       {Kafka, Loses, false, byKafka, "a topic with records was deleted"},
	"kafka_only":          {Postgres, Loses, false, byRelay, "the database lacks events that Kafka has"},
	"ids_reused":          {Postgres, Attention, false, byOwner, "a sequence repeats event ids"},
	Quarantined:           {Relay, Attention, false, byRelay, "events are quarantined"},
	"stranded":            {Relay, Attention, false, byRelay, "another slot has quarantined events"},
	"blocked":             {Kafka, Delays, false, byKafka, "Kafka refuses some events"},
	Snapshot:              {Relay, Delays, true, byOperator, "the initial snapshot is running"},
	"lagging":             {Relay, Delays, true, byOperator, "the relay is lagging"},
	WALNearLimit:          {Postgres, Attention, false, byDBA, "retained WAL is near its limit"},
	"standby_slot":        {Postgres, Attention, true, byDBA, "a standby server is not ready for a failover"},
	RoutingDiffers:        {Relay, Attention, true, byOperator, "a standby relay routes events differently"},
	"routing_changed":     {Relay, Attention, false, byRelay, "the routing has changed"},
	"cleanup_failed":      {Relay, Attention, false, byOwner, "cleanup is failing"},
	"clock_wrong":         {Kafka, Attention, false, byOperator, "a clock is wrong"},
	"headers_absent":      {Relay, Attention, false, byOwner, "events lack headers"},
	"other_partitioner":   {Kafka, Attention, false, byOperator, "keys move to other partitions"},
	"certificate":         {Kafka, Attention, false, byOperator, "the Kafka client certificate is not valid"},

	// Notes.
	"standby_unseen": {Postgres, Attention, true, byDBA, "a failover may lose the slot"},
	"lag_postgres":   {Postgres, Attention, true, byDBA, "PostgreSQL is decoding a backlog of WAL"},
	"lag_relay":      {Relay, Attention, true, byOperator, "walpost reads more slowly than PostgreSQL sends"},
	"lag_buffer":     {Relay, Attention, true, byOperator, "relay.in_flight_bytes limits the throughput"},
	"lag_kafka":      {Kafka, Attention, true, byKafka, "Kafka acknowledges slowly"},
	"lag_reading":    {Relay, Attention, true, byOperator, "reading from PostgreSQL limits the throughput"},
}

// nextSteps replace hints that go on to a last resort, which can lose events.
var nextSteps = map[string]string{
	"mapping": "make the mapping match the table, and restart the relay; the hint has the details",
}

// Known says whether this release has an entry for a code.
func Known(code string) bool { return kinds[code].cause != "" }

// Recurs reports whether a new session starts well despite this fault, and fails when it reaches the same position.
func Recurs(code string) bool {
	switch code {
	case "mapping", "decode", "protocol", "unsendable_row", "registry_unreachable", "unexpected", PostgresRefuses:
		return true
	}
	return false
}

// finding fills in what the code implies. A newer relay can report a code that is not in the table.
func finding(code, text, hint string) Finding {
	k, ok := kinds[code]
	if !ok {
		k = kind{Relay, Stops, false, byOperator, "the relay reports " + code}
	}
	f := Finding{Code: code, Part: k.part, Text: text, Role: k.role, Cause: k.cause, Planned: k.planned}
	if f.advise(hint); nextSteps[code] != "" {
		f.Next = nextSteps[code]
	}
	f.rate(k.impact)
	return f
}

func findingOf(code string, err error) Finding { return finding(code, err.Error(), problem.Hint(err)) }

func (f *Finding) rate(impact Impact) {
	if f.Impact, f.Severity = impact, Fail; impact == Attention {
		f.Severity = Warn
	}
}

// advise sets the hint, which is also the next step until the caller names a shorter one.
func (f *Finding) advise(hint string) { f.Hint, f.Next, f.NextIsCommand = hint, hint, false }

// run makes a command the next step.
func (f *Finding) run(command string) { f.Next, f.NextIsCommand = command, true }

// endTransaction makes ending a transaction the next step. A prepared one has no single command.
func (f *Finding) endTransaction(p *slot.Pinner) {
	f.Next, f.NextIsCommand, f.Role = p.End(), p.Prepared == "", byDBA
}
