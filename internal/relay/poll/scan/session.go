// Package scan runs the readers' queries on an outbox table. It bounds their memory and time, notices migrations
// and failovers, and encodes the rows for pgoutput. It does not decide which rows are new.
package scan

import (
	"context"
	"math/rand/v2"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
)

// The pause between two searches for new rows grows from MinPause to MaxPause while they find nothing.
const (
	MinPause = 5 * time.Millisecond
	MaxPause = 1500 * time.Millisecond
)

// Session is what a stream lends to its reader.
type Session struct {
	Scanner *Scanner
	Cursor  *cursor.Cursor
	// Start chooses the first position, given the position after all rows that the cursor covers.
	Start func(end int64) (int64, error)
	// Confirmed returns the position below which every row is published or quarantined.
	Confirmed func() int64
	// AwaitConfirmation reports whether a confirmation arrives within MaxPause.
	AwaitConfirmation func() bool
	// OnDeleted receives the losses that a check at each DeletionInterval finds. If it is nil, there are no such checks.
	OnDeleted        func(Loss)
	DeletionInterval time.Duration
	Log              *zap.Logger
}

// Loss is a range of sequence numbers, some of whose rows seem to have been deleted before they were read.
type Loss struct {
	First, Last int64
	Missing     int64 // the numbers without a row
	Restarted   bool  // the sequence was restarted, so that Last and Missing are unknown
	Position    int64 // of the reader when it noticed
}

// Row is one event. The scanner fills the first group of fields, and the reader the second.
type Row struct {
	Key      int64     // see position.Map
	Number   int64     // from the table's sequence
	Identity int64     // the value of Tracking.Identity
	Written  time.Time // zero if the table does not record it
	Insert   []byte    // the pgoutput message, or nil if the row must be read with Scanner.ReadLong
	size     int       // of Insert

	Position int64
	XID      uint32    // of the imitated transaction
	Time     time.Time // of the imitated commit
}

// Page is the result of one step of a reader. It may have no rows, and is valid until the next step.
type Page struct {
	Rows  []Row
	Dated bool // no row has waited for longer than its Time says, even without Written

	Idle     bool  // there is nothing to hand over for now
	End      int64 // of an idle page: no later row has a lower position
	CaughtUp bool  // of an idle page: all positions below End count as received, even those of deleted rows
}

// Pace spaces the searches for new rows.
type Pace struct {
	Pause time.Duration
	last  time.Time
}

// Wait returns when the pause since the previous search has passed.
func (p *Pace) Wait(ctx context.Context) error {
	err := retry.Wait(ctx, p.Pause+rand.N(p.Pause/4+1)-time.Since(p.last))
	p.last = time.Now()
	return err
}

// SlowDown doubles the pause.
func (p *Pace) SlowDown() { p.Pause = min(max(2*p.Pause, MinPause), MaxPause) }
