package relay

import (
	"sync"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/failpoint"
)

// confirmer has the stream of the session, and decides what may be confirmed to it (I1).
// It is safe for concurrent use.
type confirmer struct {
	*env
	limit func() pglogrepl.LSN // the newest position that the checkpoint allows

	progress chan struct{} // a token when something was acked or a transaction ended

	mu             sync.Mutex
	stream         Stream        // nil between sessions
	term           *term         // of the stream
	confirmed      pglogrepl.LSN // by the last session
	maxConfirmed   pglogrepl.LSN // the newest position that was given to a stream to confirm
	unproven       bool          // the server has not shown yet that it has the WAL which was read
	publicationErr error         // the publication is not what it was: nothing is confirmed
	standbys       standbys
}

// confirm gives the mark to the stream, if that is safe. The stream sends it to PostgreSQL with its next status update.
func (c *confirmer) confirm() {
	failpoint.Hit("relay.before-confirm")
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stream == nil { // between two sessions
		return
	}
	mark := c.term.confirmable()
	switch {
	case c.opt.ConfirmNothing: // events are only printed, and another relay is to get them again
		return
	case c.unproven: // the server has not shown yet that it has the WAL up to the mark
		return
	case c.publicationErr != nil: // rows may be missing from the stream
		return
	case mark > c.limit():
		// The mark waits for the checkpoint. The limit itself is not confirmed: it is no position
		// that the server has given.
		return
	}
	received, _, _ := c.stream.Positions()
	if mark = c.standbys.confirmable(mark, received); mark > 0 {
		c.maxConfirmed = max(c.maxConfirmed, mark)
		c.stream.Confirm(mark)
		failpoint.Hit("relay.after-confirm")
	}
}

// attach begins to confirm to the stream of a new session.
func (c *confirmer) attach(stream Stream, session *resume) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stream, c.term, c.unproven = stream, session.term, session.answer.Proof
	if session.fresh {
		c.maxConfirmed = 0 // it was told to a server that is no more, or that another relay has told more since
	}
	c.maxConfirmed = max(c.maxConfirmed, stream.History().LSN)
	if c.standbys.rowsEnd > 0 { // the rows of this server lie below the end of its WAL
		c.standbys = standbys{rowsEnd: session.found.WALEnd}
	}
}

// detach is called at the end of the session.
func (c *confirmer) detach() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, c.confirmed, _ = c.stream.Positions()
	c.stream = nil
}

// current gives the stream, which is nil between sessions, and the position that the last session has left.
func (c *confirmer) current() (stream Stream, confirmed pglogrepl.LSN) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stream, c.confirmed
}

// newest is the newest position that was given to a stream to confirm.
func (c *confirmer) newest() pglogrepl.LSN {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.maxConfirmed
}

// forget drops the newest confirmed position, because another instance may have confirmed a newer one.
func (c *confirmer) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.maxConfirmed = 0
}

// proven is called when the server has shown that its WAL is the one which this
// process has read.
func (c *confirmer) proven() {
	c.mu.Lock()
	c.unproven = false
	c.mu.Unlock()
	c.confirm()
}

// onProvenStream says that the server has the WAL that our positions belong to.
func (c *confirmer) onProvenStream() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stream != nil && !c.unproven
}

// whileProven calls do if the relay is on a proven stream. The session does not end before do has returned.
func (c *confirmer) whileProven(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stream != nil && !c.unproven {
		do()
	}
}

// publicationBroken is called by the monitor. From here on nothing is confirmed: the
// server leaves rows out of the stream without a word, until the publication is as it
// must be.
func (c *confirmer) publicationBroken(err error) {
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

// publicationMended ends what publicationBroken has begun.
func (c *confirmer) publicationMended() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.publicationErr = nil
}

func (c *confirmer) publicationError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.publicationErr
}

func (c *confirmer) signal() {
	trySend(c.progress, struct{}{})
}
