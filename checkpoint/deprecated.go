package checkpoint

// ErrSucceeded is the same error as ErrTakenOver.
//
// Deprecated: Use ErrTakenOver.
var ErrSucceeded = ErrTakenOver

// OlderHint says how to decide on rows that are older than the slot.
//
// Deprecated: walpost does not print this text.
const OlderHint = "start the relay once with --snapshot initial to publish them, behind the newer events that are in Kafka; " +
	"or once with --snapshot none, if they are not wanted or another tool has published them"

// OlderPolledHint says how to decide on rows that are older than the cursor.
//
// Deprecated: walpost does not print this text.
const OlderPolledHint = `if no relay has polled yet, start it with --snapshot initial to publish them; later, "walpost replay --to TIME" publishes the rows from before that time. ` +
	"After that replay, or if they are not wanted, start the relay once with --snapshot none"

// KafkaOnlyHint says what to do about events that only Kafka has.
//
// Deprecated: walpost does not print this text.
const KafkaOnlyHint = `"walpost kafka-only" names them; when they are dealt with: "walpost kafka-only --close REASON"`

// UnreadText describes a role that cannot read tables for which Hidden.History is set.
//
// Deprecated: walpost does not print this text.
const UnreadText = "it is not known whether events are missing in Kafka: this role may not read what earlier relays have noted in walpost's tables, as after a restore without grants"
