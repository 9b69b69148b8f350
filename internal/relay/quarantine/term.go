package quarantine

import (
	"context"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/sink"
)

// Term is what a Keeper needs from the relay's term that owns it. No method is called for an event that is
// delivered normally. All must be safe for concurrent use.
type Term interface {
	// CheckpointOff returns why the relay runs without a checkpoint, and so without a quarantine, or nil.
	CheckpointOff() error
	// CheckHidden returns an error if events may wait in a quarantine that cannot be read for this cause.
	CheckHidden(ctx context.Context, cause error) error
	// WentBackAt is where the WAL ended at the first sign of a restore. It is zero without such a sign, and
	// once Kafka was compared with the database.
	WentBackAt() pglogrepl.LSN
	// HoldsLostTopics reports whether topics that have lost records wait in this term.
	HoldsLostTopics() bool
	// PassesWaitingTopics reports whether this term is the backfill that those topics wait for.
	PassesWaitingTopics() bool

	// Proven reports whether there is a stream, from a server that has the WAL which was read.
	Proven() bool
	// Replayed reports whether the stream has passed the end that the WAL had at the start.
	Replayed() bool
	// Replaying reports whether events committed before the start are still to come, or in flight.
	Replaying() bool
	// PumpProgress returns how many messages the pump has read, and whether it is blocked.
	PumpProgress() (turns uint64, blocked bool)
	// Ended reports whether another term has begun.
	Ended() bool

	// BeginRelease adds a pending transaction with so many events, unless the term cannot publish any more.
	BeginRelease(events int) (tx uint32, ok bool)
	// EndRelease settles that transaction.
	EndRelease(tx uint32, events int)
	// NoteStandbyRow is called after a write, before its events count as settled.
	NoteStandbyRow(context.Context) error

	// StartOver asks for a new term, because the database has lost a release.
	StartOver()
	// Stop makes the relay exit with checkpoint.ErrTakenOver or checkpoint.ErrGone.
	Stop(error)
}

// Sink is the part of sink.Kafka that blocks keys and topics, and publishes released events.
type Sink interface {
	Refuse(ctx context.Context, r *sink.Record, refusal *stored.Failure) error
	Delivered(*sink.Record) bool
	DeliveredDigest(digest [16]byte) bool
	HasDigest(digest [16]byte) bool
	Superseded([]dedup.Digest) map[dedup.Digest]bool
	SendBehind(func(*sink.Record) bool)
	Reserve(context.Context)
	Unreserve()
	Release([]*sink.Record) error
	Stored(context.Context, []*sink.Record) ([]bool, error)
	Resolved([]*sink.Record)
	Outlived(context.Context, []*sink.Record) error
	Released(noted bool)
	SetAside()
	SettleTopic(ctx context.Context, topic string) error
	Settled(sink.Group) bool
	HoldBack(sink.Group) bool
	Hold(sink.Group)
	Free(g sink.Group, held ...sink.Group) bool
	KnowsTopic(topic string) bool
	TopicUsable(topic string) bool
	TopicWaits(topic string) bool
	PartitionsBack(topic string) bool
	TakeReplaced() []sink.Replaced
	EachInTail(ctx context.Context, wanted func(topic string) bool, each func(dedup.OwnEvent)) error
}
