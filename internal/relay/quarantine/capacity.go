package quarantine

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// ErrFull reports that the quarantine takes no more events.
var ErrFull = errors.New("the quarantine is full")

// capacity enforces the limits on the quarantine's size during one term.
type capacity struct {
	config *Options
	census *Census

	full         atomic.Bool // the last batch with new events found no room
	unlimited    atomic.Bool // see KeepBeyondLimits
	lacksOlder   atomic.Bool // see ExpectOlder
	needsReorder atomic.Bool // see Releaser.awaitsOlder
	exempt       usage       // see ExemptWaiting; guarded by census.mu
}

// Full reports whether an event waits for room.
func (c *capacity) Full() bool { return c.full.Load() }

// KeepBeyondLimits sets whether a full quarantine still accepts events.
func (c *capacity) KeepBeyondLimits(on bool) { c.unlimited.Store(on) }

// ExpectOlder sets whether the quarantine may lack older events after a restore; see Releaser.awaitsOlder. Until they
// arrive the limits do not apply, because no release could make room. It is called before Begin.
func (c *capacity) ExpectOlder(lacks bool) { c.lacksOlder.Store(lacks) }

// ExemptWaiting stops counting the present events against the limits.
func (c *capacity) ExemptWaiting() {
	c.census.mu.Lock()
	defer c.census.mu.Unlock()
	c.exempt = usage{c.census.summary.Events, c.census.summary.Bytes}
}

// admit returns ErrFull if a limit is reached. Otherwise a batch is stored whole, and may exceed the limits.
func (c *capacity) admit(publishingTable bool) error {
	c.census.mu.Lock()
	defer c.census.mu.Unlock()
	total := c.census.total()
	counted := total.minus(c.exempt)
	atLimit := counted.events >= c.config.MaxEvents || counted.bytes >= c.config.MaxBytes
	full := atLimit && !c.unlimited.Load() && !c.lacksOlder.Load()
	c.full.Store(full)
	if full {
		return fullError(total, c.census.summary.Reasons, publishingTable)
	}
	return nil
}

// fullError returns ErrFull with the quarantine's size and a hint. While a table's rows are being published, nothing
// is released, because those rows are older than the quarantined events.
func fullError(total usage, reasons []checkpoint.QuarantineReason, publishingTable bool) error {
	const raise = "raise quarantine.max_events and quarantine.max_bytes, and restart"
	hint := problem.Do("fix the causes that %q shows and run %q", walpost.QuarantineList, walpost.RetryAll).Or("or %s", raise)
	if len(reasons) > 0 && reasons[0].Unasked && reasons[0].Reason == sink.TopicMissing { // the most frequent reason
		topic := reasons[0].Topic
		hint = health.ExcludeTopicHint(topic).Else("Otherwise create the missing topic %s", shell.Quote(topic)).Or("or %s", raise)
	}
	if publishingTable {
		hint = problem.Plain(raise).
			Then("Fixing the causes does not free space yet, because the relay is still publishing the table's older rows")
	}
	return problem.WithHint(fmt.Errorf("%w: %d events with %d bytes", ErrFull, total.events, total.bytes), hint)
}

// HasRoom reports whether size more bytes fit. It queries the store when in doubt, because recent entries may take
// less space than was counted.
func (c *capacity) HasRoom(ctx context.Context, size int64) (bool, error) {
	known := c.census.current()
	fits := known.total().bytes+size <= c.config.MaxBytes
	if fits || known.added.bytes <= 0 {
		return fits, nil
	}
	summary, err := continuity.ReadStore(ctx, c.config.Store.Quarantine)
	if err != nil {
		return false, err
	}
	c.census.correctBytes(summary.Bytes)
	return summary.Bytes+size <= c.config.MaxBytes, nil
}

// AwaitRoom waits while size bytes do not fit and the sink is stalled by a full quarantine. The row that fills the
// quarantine does not wait here, so that the sink can stall on its event and report why.
func (c *capacity) AwaitRoom(ctx context.Context, size int64) error {
	for c.Full() {
		if room, err := c.HasRoom(ctx, size); err != nil || room {
			return err
		}
		if err := retry.Wait(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}
