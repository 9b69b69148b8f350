package progress

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot"
)

// Stream is a session of the source, without the methods that read it.
type Stream interface {
	Confirm(pglogrepl.LSN)
	Positions() (received, flushed pglogrepl.LSN, lastSeen time.Time)
	History() slot.History
	WALEnd() pglogrepl.LSN
	HeldBack() error // why the server withholds events, or nil
	Abort()
}

// Values of Confirmer.limit that are no positions.
const (
	noLimit     = 0
	confirmNone = 1 // below every position
)

// Confirmer has the stream of the session, and decides what may be confirmed to it (I1, I12). It is safe for concurrent use.
type Confirmer struct {
	checkpoint   *availability
	gaps         *continuity.Book
	standbysNeed func(context.Context) (pglogrepl.LSN, error)
	log          *zap.Logger
	nothing      bool // see Options.ConfirmNothing
	exempt       bool // the relay polls or only prints, so I12 never applies

	// limit is the end of the checkpoint's reserve, or noLimit, or confirmNone. Beyond it, the next relay could not
	// tell a confirmed position from that of a recreated slot.
	limit atomic.Uint64

	mu             sync.Mutex
	stream         Stream        // nil between sessions
	claim          *Claim        // of the stream
	given          pglogrepl.LSN // to the stream
	confirmed      pglogrepl.LSN // by the last session
	maxConfirmed   pglogrepl.LSN // the newest position that was given to a stream to confirm
	unproven       bool          // the server has not shown yet that it has the WAL which was read
	publicationErr error         // the publication is not what it was, so nothing is confirmed
	standbys       standbys

	saved          pglogrepl.LSN // the checkpoint has the stream's events below it
	passed         pglogrepl.LSN // the newest position that was confirmed past an event which the checkpoint lacked
	synchronous    bool          // the server may take the relay for a synchronous standby
	unrecognizable bool          // see sink.Progress
}

// Confirm gives the mark to the stream, as far as that is safe. The stream sends it with its next status update.
func (c *Confirmer) Confirm() {
	failpoint.Hit("progress.before-confirm")
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stream == nil || c.nothing || c.unproven || c.publicationErr != nil {
		return
	}
	mark := c.claim.mark()
	recorded := !c.checkpoint.Disabled()
	passesUnsaved := c.passesUnsaved(mark)
	if passesUnsaved && recorded && c.waitsForSaves() {
		mark = c.saved
		passesUnsaved = false
	}
	if recorded && !c.allows(mark) {
		return // the limit itself is not confirmed, because it is no position that the server has given
	}
	received, _, _ := c.stream.Positions()
	mark = c.standbys.confirmable(mark, received)
	if mark <= c.given {
		return
	}
	c.given = mark
	if passesUnsaved {
		c.passed = max(c.passed, mark)
	}
	c.maxConfirmed = max(c.maxConfirmed, mark)
	c.stream.Confirm(mark)
	failpoint.Hit("progress.after-confirm")
}

// passesUnsaved reports whether a position may lie beyond an event that the checkpoint lacks. The mutex is held.
func (c *Confirmer) passesUnsaved(mark pglogrepl.LSN) bool {
	return mark > c.saved && c.claim.tracker.HasEventsFrom(c.saved)
}

// waitsForSaves reports whether I12 applies. A synchronous standby must not wait, because the save can wait for a lock
// whose holder's commit waits for the relay. The mutex is held.
func (c *Confirmer) waitsForSaves() bool { return !c.exempt && !c.synchronous && !c.unrecognizable }

// allows reports whether the checkpoint lets the source move to a position. A gap is stored before the slot passes it.
func (c *Confirmer) allows(mark pglogrepl.LSN) bool {
	limit := c.limit.Load()
	return !c.gaps.Unwritten() && (limit == noLimit || uint64(mark) <= limit)
}

// awaitsSave reports whether a position cannot be confirmed until it is saved.
func (c *Confirmer) awaitsSave(mark pglogrepl.LSN) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stream != nil && c.waitsForSaves() && c.passesUnsaved(mark)
}

// staysBefore reports whether the source has passed no event from a position on, and will not until a later one is saved.
func (c *Confirmer) staysBefore(mark pglogrepl.LSN) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waitsForSaves() && c.passed <= mark
}

// noteSaved takes a stored position. unrecognizable may be set only if the checkpoint was stored as not exact.
func (c *Confirmer) noteSaved(mark pglogrepl.LSN, unrecognizable bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.saved = mark
	c.unrecognizable = unrecognizable
}

// noteServer takes the server's settings. server may be nil.
func (c *Confirmer) noteServer(server *slot.Info) {
	if server == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.synchronous = server.MayWaitForRelay
}

// MayBeSynchronous reports whether the server may take a relay for a synchronous standby.
func (c *Confirmer) MayBeSynchronous() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.synchronous
}

// Session describes a new stream.
type Session struct {
	Claim *Claim
	Found slot.Found
	// Stored is the position of the checkpoint, or zero.
	Stored pglogrepl.LSN
	// Fresh reports that the stream continues no earlier one.
	Fresh bool
	// Unproven reports that the server has yet to show that it has the WAL which was read. See Prove.
	Unproven bool
}

// Attach begins to confirm to a stream.
func (c *Confirmer) Attach(stream Stream, session Session) {
	c.noteServer(session.Found.Info)
	session.Claim.attached.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.claim == session.Claim {
		c.saved = min(c.saved, session.Stored) // a promoted server may lack the latest saves
	} else {
		c.saved = 0
		c.passed = 0
	}
	c.stream = stream
	_, c.given, _ = stream.Positions()
	c.claim = session.Claim
	c.unproven = session.Unproven
	if session.Fresh {
		c.maxConfirmed = 0 // it was sent to another server, or another relay has confirmed more since
	}
	c.maxConfirmed = max(c.maxConfirmed, stream.History().LSN)
	if c.standbys.rowsEnd > 0 { // the rows of this server lie below the end of its WAL
		c.standbys = standbys{rowsEnd: session.Found.WALEnd}
	}
}

// Detach is called at the end of the session.
func (c *Confirmer) Detach() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, c.confirmed, _ = c.stream.Positions()
	c.stream = nil
}

// Current returns the stream, which is nil between sessions, and the position that the last session has left.
func (c *Confirmer) Current() (stream Stream, confirmed pglogrepl.LSN) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stream, c.confirmed
}

// Newest returns the newest position that was given to a stream to confirm.
func (c *Confirmer) Newest() pglogrepl.LSN {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.maxConfirmed
}

// forget drops the newest confirmed position, because another instance may have confirmed a newer one.
func (c *Confirmer) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.maxConfirmed = 0
}

// Prove is called when the server has shown that its WAL is the one which this process has read.
func (c *Confirmer) Prove() {
	c.mu.Lock()
	c.unproven = false
	c.mu.Unlock()
	c.Confirm()
}

// OnProvenStream reports whether there is a stream whose server has the WAL of the relay's positions.
func (c *Confirmer) OnProvenStream() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stream != nil && !c.unproven
}

// WhileProven calls do if the relay is on a proven stream. The session does not end before do has returned.
func (c *Confirmer) WhileProven(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stream != nil && !c.unproven {
		do()
	}
}

// PublicationBroken stops all confirmations and ends the stream, because the server silently omits rows until the
// publication is repaired.
func (c *Confirmer) PublicationBroken(err error) {
	c.mu.Lock()
	first := c.publicationErr == nil
	c.publicationErr = err
	stream := c.stream
	c.mu.Unlock()
	if first {
		c.log.Error("publication broken; the relay has stopped confirming WAL", zap.Error(err))
	}
	if stream != nil {
		stream.Abort()
	}
}

// PublicationMended ends what PublicationBroken has begun.
func (c *Confirmer) PublicationMended() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.publicationErr = nil
}

// PublicationError returns the error of PublicationBroken, or nil.
func (c *Confirmer) PublicationError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.publicationErr
}
