package relay

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Source is where ordered changes come from, and what it can do: a replication slot, or a polled table
// that imitates one. Open and NewMonitor are required; the other functions may be nil.
type Source struct {
	// Open starts a session where begin says. The publication must be as expected, unless that is nil.
	// If consumer is nil, the session does not stream large transactions.
	Open func(ctx context.Context, begin slot.Begin, expected *catalog.Published, consumer streaming.Consumer) (Stream, error)
	// NewMonitor creates the monitor, which reports what happens to the publication and the server.
	NewMonitor func(slot.Watcher) Monitor

	// Locate finds the server for the next session. It is called before any query.
	Locate func(context.Context) error
	// WatchHolder waits while another relay streams from the slot. It returns when that may have changed.
	WatchHolder func(context.Context)
	// BeforeTerm is called before a term claims the checkpoint. An error prevents the term.
	BeforeTerm func(context.Context) error
	// Follows returns the timeline of the standby that is streamed from, if it has followed a new primary
	// since the stream began, and otherwise zero.
	Follows func() int32
	// CommitsElsewhere returns an error if events may be committed on a server that is not streamed from.
	CommitsElsewhere func() error
	// Peers returns the checkpoints of the other slots and cursors that may have published this source's pending events to a
	// Kafka cluster. first is set until the source has published anything. An error prevents the term.
	Peers func(ctx context.Context, cluster string, first bool) ([]*checkpoint.Checkpoint, error)

	// Messages says that events are logical messages, so no table has them.
	Messages bool
	// Streaming lets sessions on a slot ask for large transactions to be streamed; see package streaming.
	Streaming bool
	// CheckCatalog returns an error if a published table may have changed beside a streamed transaction. Streaming requires it.
	CheckCatalog func() error
	// Reserve is how far the source may be confirmed beyond the checkpoint. After a crash, the relay cannot
	// tell whether it or an operator moved the source that far. Default 2 MB.
	Reserve pglogrepl.LSN

	// IdleInterval is the least time between two reads of those of walpost's tables in which nothing is open. With
	// zero, each is read at its usual interval.
	IdleInterval time.Duration

	// Polls says that the source is a polled table; see Options.UseCursor. Its positions are not in the WAL, a row can
	// come again at another position, commit times are estimates, and only an operator fills gaps.
	Polls bool
	// Marks names the column that marks polled rows as published, if there is one.
	Marks checkpoint.Marks
	// Cursor returns the polling cursor, or nil before the first session.
	Cursor func() *checkpoint.Cursor
	// Undated reports whether rows are waiting whose commit time is unknown.
	Undated func() bool
}

// describeGap sets the fields of a gap that depend on the source.
func (s Source) describeGap(g *checkpoint.Gap) {
	g.Messages, g.Polled, g.Marks = s.Messages, s.Polls, s.Marks
}

// Stream is the part of slot.Stream that the relay uses.
type Stream interface {
	Receive() (slot.Message, error)
	progress.Stream
	Published() *catalog.Published
	// HeldUntil returns the time until which no other instance can take the source, or zero if there is no limit.
	HeldUntil() time.Time
	Close(context.Context) error
	Done() <-chan struct{} // closed when the connection is gone
}

// Monitor is the part of slot.Monitor that the relay uses.
type Monitor interface {
	Run(context.Context) error
	Latest() slot.Observation
	Expect(now *catalog.Published, before *slot.Info)
	Outlast(slot.PublicationChange)
	LookBehind(context.Context, pglogrepl.LSN) error
	Root(ctx context.Context, oid uint32) (root catalog.Table, published, ok bool, err error)
}
