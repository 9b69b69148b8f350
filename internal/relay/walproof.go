package relay

import (
	"fmt"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/progress"
)

// walProof checks after a reconnect that the server has the WAL which this term has read. The session then begins with
// the newest submitted transaction. A server that sends anything else in its place was restored, or is a standby that
// lacked it. Nothing is confirmed until the proof has succeeded.
type walProof struct {
	confirmer *progress.Confirmer

	newest  continuity.Transaction // the stream's newest transaction with a submitted record
	server  string                 // of the session; see slot.History
	pending bool                   // newest has yet to come again
}

// identify returns the identity of a transaction of this session.
func (w *walProof) identify(t *decoder.Transaction) continuity.Transaction {
	return continuity.Transaction{Commit: t.CommitLSN, XID: t.XID, Time: t.CommitTime, Server: w.server}
}

// checkKeepalive fails if the server has passed the expected commit. At the commit itself, it is preparing the transaction.
func (w *walProof) checkKeepalive(lsn pglogrepl.LSN) error {
	if lsn > w.newest.Commit {
		return w.failure(lsn)
	}
	return nil
}

// checkChange compares the beginning of a transaction, or a standalone message, with the expected one.
func (w *walProof) checkChange(c *decoder.Change) error {
	var got continuity.Transaction
	switch {
	case c.Kind == decoder.KindBegin:
		got = w.identify(c.Transaction)
	case c.Kind == decoder.KindMessage && c.Transaction == nil:
		got.Commit = c.Message.LSN
	default:
		return nil
	}
	switch {
	case w.newest.Same(got):
		w.pending = false
		w.confirmer.Prove()
	case got.Commit >= w.newest.Commit:
		return w.failure(got.Commit)
	}
	return nil
}

func (w *walProof) failure(continuesAt pglogrepl.LSN) error {
	return &continuity.StartOverError{WentBack: true, Why: fmt.Sprintf(
		"the server no longer has the transaction that it sent at %s, and continues at %s: it was restored, or is a standby that lacked the transaction",
		w.newest.Commit, continuesAt)}
}
