package quarantine

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/silence"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// Options configure the quarantine.
type Options struct {
	Store      Store         // nil: a refused event stalls the relay
	Off        bool          // the same, and the relay also stalls while the Store has events
	MaxEvents  int64         // the last batch from the sink may exceed it
	MaxBytes   int64         // the same
	TopicAfter time.Duration // how long a topic may refuse everything before its events are quarantined
	InARow     int           // so many refusals in a row mean that the configuration is at fault
	// Remake makes the record of a quarantined row. It returns false if the row needs no record any more.
	Remake func(context.Context, *checkpoint.Quarantined) (*sink.Record, bool, error)
	// Undated says that the configuration takes no record's time from a column.
	Undated bool
	// Refused returns an error for a topic that the configuration forbids. Nil allows all.
	Refused func(topic string) error
}

// Store is the part of checkpoint.Store that holds quarantined events.
type Store interface {
	DecisionStore
	InQuarantine(ctx context.Context, from pglogrepl.LSN) (*checkpoint.InQuarantine, error)
	Waiting(ctx context.Context, id int64) (*checkpoint.Quarantined, error)
	Keep(context.Context, []checkpoint.Quarantined) error
	Due(context.Context) ([]checkpoint.Group, error)
	HeldKeys(ctx context.Context, topic string) ([]checkpoint.Group, error)
	Release(ctx context.Context, groups []checkpoint.Group, limit int) (list []checkpoint.Quarantined, all bool, err error)
	Published(ctx context.Context, ids []int64, because string) error
	Found(ctx context.Context, ids []int64) error
	Unreleased(ctx context.Context, ids []int64, in time.Duration) error
	NotTried(ctx context.Context, ids []int64, head int64, why *stored.Failure) error
	TryAgain(ctx context.Context, topic string, most int) error
	SetTopicReason(ctx context.Context, topic, reason string, refusal *stored.Failure) error
	TopicsAfter(ctx context.Context, topic string) ([]string, error)
	Orphans(context.Context) error
	Reorder(context.Context) error
	Forget(context.Context) error
	Quarantine(context.Context) (*checkpoint.QuarantineSummary, error)
	KeepPart(ctx context.Context, at checkpoint.Position, number int, data []byte) error
	NoteOvertaken(context.Context, []checkpoint.Overtaken) (events int64, err error)
	ReplaceAgain(context.Context, []checkpoint.ReplacedBefore) (ids []int64, err error)
	WithoutEntry(ctx context.Context, ids [][]byte) ([][]byte, error)
	NoteReplaced(context.Context, *checkpoint.Quarantined) error
}

// storeTimeout is how long a call of the Store may go without data from the server.
const storeTimeout = continuity.StoreTimeout

// queryStore is continuity.CallStore for a method with one argument and a result.
func queryStore[A, R any](ctx context.Context, query func(context.Context, A) (R, error), arg A) (R, error) {
	ctx, cancel := silence.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return query(ctx, arg)
}
