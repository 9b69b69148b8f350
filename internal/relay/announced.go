package relay

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/slot/catalog"
)

// The server describes a table before its first row, and again after every change of the
// publication. The publication may have left out rows before that change. They are older than
// the row that comes now, and have to be published first. So the relay looks for them here.

// lookTimeout bounds how long a row waits for that. The monitor looks later, too.
const lookTimeout = 10 * time.Second

// checkDescribed is called before the first row after such a description. If it finds a gap,
// its error ends the session. The next session fills the gap before it streams on.
func (t *term) checkDescribed(ctx context.Context, c *decoder.Change) error {
	defer t.pump.wait.Store(t.pump.wait.Swap(forCatalog))
	t.took(c.Transaction.CommitLSN)
	looking, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	err := t.monitor.LookBehind(looking, c.Transaction.CommitLSN)
	if broken := t.confirmer.PublicationError(); broken != nil {
		return broken
	}
	if left := t.leftOut(looking, c); left != nil {
		err = left
	}
	_, hidden := errors.AsType[*leftOutError](err)
	switch {
	case hidden:
		return err
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx) // the session has ended, and the row comes again
	case err != nil:
		t.log.Debug("cannot determine which columns the publication omitted", zap.Error(err))
	}
	if t.publication.takeRecreated(c.Relation.OID) && t.kafka != nil && !t.checkpointer.Disabled() {
		t.reloaded.Store(&catalog.Table{Schema: c.Relation.Namespace, Name: c.Relation.Name})
		return errMaybeRestored
	}
	if len(t.gaps.Open()) == 0 {
		return nil
	}
	t.nextTable.Store(t.publishedOID(looking, c.Relation))
	if err := t.checkGaps(ctx); err != nil {
		return err // the row comes again
	}
	t.nextTable.Store(0)
	return nil
}

// leftOutError ends a session where the stream has rows without some of their columns.
type leftOutError struct{ at pglogrepl.LSN }

func (*leftOutError) Error() string {
	return "the publication omitted columns of the next rows in the stream, so their events are backfilled from the table"
}

// leftOut finds such rows: a gap has them, and the next session begins behind it. It asks again
// when the connection breaks, until ctx ends.
func (t *term) leftOut(ctx context.Context, c *decoder.Change) error {
	at := c.Transaction.CommitLSN
	for wait := time.Duration(0); !t.checkpointer.Disabled(); wait = 100 * time.Millisecond { // at first the store connects again
		end, err := t.publication.unpublishedUpTo(ctx, at)
		hidden := false
		if err == nil && end > 0 {
			hidden, err = t.opt.Store.LeftOut(ctx, c.Transaction.XID, c.Relation.OID, len(c.Relation.Columns))
		}
		switch {
		case hidden:
			return &leftOutError{at}
		case err == nil, errors.Is(err, checkpoint.ErrNoStore):
			return nil
		case retry.Wait(ctx, wait) != nil:
			return err
		}
	}
	return nil
}

// publishedOID returns the OID of a relation, or for a partition that of the published table above it.
func (t *term) publishedOID(ctx context.Context, rel *decoder.Relation) uint32 {
	now := t.publication.current()
	if now == nil || slices.ContainsFunc(now.Tables, func(table catalog.PublishedTable) bool { return table.OID == rel.OID }) {
		return rel.OID
	}
	root, _, exists, err := t.monitor.Root(ctx, rel.OID)
	if i := slices.IndexFunc(now.Tables, func(table catalog.PublishedTable) bool { return table.Table == root }); i >= 0 && exists && err == nil {
		return now.Tables[i].OID
	}
	return rel.OID
}
