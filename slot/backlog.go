package slot

import (
	"time"

	"github.com/jackc/pglogrepl"
)

// backlogLag is the age from which a transaction counts as part of a backlog. It is many times
// the delay that reading in bulk adds, so that this delay cannot sustain itself.
const backlogLag = 250 * time.Millisecond

// backlog detects whether the walsender is lagging. It compares only times of the server's clock.
type backlog struct {
	lagging       bool
	inTransaction bool
}

// observe takes the next message, and reports whether lagging has changed. A walsender that has
// caught up sends a recent transaction, or a keepalive between two transactions.
func (b *backlog) observe(m *Message) (changed bool) {
	const commitTimeAt = 1 + 8 // in a Begin message, after the type and the final LSN
	was := b.lagging
	switch {
	case m.Keepalive:
		b.lagging = b.lagging && b.inTransaction
	case len(m.Data) < commitTimeAt+8: // neither a Begin nor a Commit
	case m.Data[0] == byte(pglogrepl.MessageTypeBegin):
		b.inTransaction = true
		b.lagging = m.ServerTime.Sub(serverTime(m.Data[commitTimeAt:])) > backlogLag
	case m.Data[0] == byte(pglogrepl.MessageTypeCommit):
		b.inTransaction = false
	}
	return b.lagging != was
}
