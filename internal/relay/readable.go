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
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// A gap of the publication ends where the relay has noticed the repair. The repair itself can be much older, and the server can
// send the events in between. Where rows are deleted, only the WAL has these events. PostgreSQL does not tell at which
// position the repair was, so the relay searches for it. It does that with sessions that publish nothing and confirm nothing.
// In doubt a position counts as readable: then the next session fails again, and the search goes on from there.

// commitSize is the least that a commit takes in the WAL. Records begin at multiples of recordAlign.
const (
	commitSize  = 32
	recordAlign = 8
)

// skipTarget is where the stream goes on after a session that ended with cause; zero: nothing is passed over.
func (r *Relay) skipTarget(ctx context.Context, t *term, cause error) pglogrepl.LSN {
	at := r.unpublishedAt(t, cause)
	end, _ := r.publication.unpublishedUpTo(ctx, at) // without an answer it is asked again
	if end <= t.tracker.Mark() || r.opt.Source.Polls || r.keepsRows(ctx) {
		return end
	}
	r.status.set(r.now(), health.Holding, health.Publication, cause)
	r.log.Info("searching for the first LSN from which PostgreSQL can decode again, because outbox rows may have been deleted",
		zap.Stringer("from_lsn", at), zap.Stringer("to_lsn", end))
	first, err := firstReadable(max(at, t.pump.proof.newest.Commit), end, func(from pglogrepl.LSN) (bool, error) { return r.readable(ctx, from, end) })
	if err != nil {
		r.log.Warn("cannot find an LSN from which PostgreSQL can decode again; no WAL was skipped", zap.Error(err))
	}
	return first
}

// keepsRows says that the server counts deleted rows, and that it has counted only those of walpost's cleanup.
func (r *Relay) keepsRows(ctx context.Context) bool {
	published := r.publication.current()
	if published == nil || r.gaps.Sync(ctx) != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	d, err := r.opt.Store.Deleted(ctx, published.OIDs())
	return err == nil && d.In != "" && d.Rows <= 0 && !slices.ContainsFunc(r.gaps.Open(), func(g checkpoint.Gap) bool { return g.Deletes })
}

// firstReadable halves the range between a position that is not readable and one that is, until it has room for only one commit.
func firstReadable(bad, good pglogrepl.LSN, readable func(pglogrepl.LSN) (bool, error)) (pglogrepl.LSN, error) {
	for good > bad+commitSize {
		middle := (bad + (good-bad)/2) / recordAlign * recordAlign
		is, err := readable(middle)
		switch {
		case err != nil:
			return 0, err
		case is:
			good = middle
		default:
			bad = middle
		}
	}
	return good, nil
}

// readable says whether the server sends the first row whole that was committed between two positions.
func (r *Relay) readable(ctx context.Context, from, end pglogrepl.LSN) (bool, error) {
	stream, err := r.opt.Source.Open(ctx, lookAt(from), r.publication.current(), nil)
	for tries := 0; errors.Is(err, catalog.ErrInUse) && tries < 100 && retry.Wait(ctx, 50*time.Millisecond) == nil; tries++ { // the session before
		stream, err = r.opt.Source.Open(ctx, lookAt(from), r.publication.current(), nil)
	}
	if err != nil {
		return false, err
	}
	defer stream.Abort()
	defer context.AfterFunc(ctx, stream.Abort)()
	for d := decoder.New(); ; {
		msg, err := stream.Receive()
		if err != nil {
			at := catalog.CauseOf(err).At
			return at == 0 || at >= end, context.Cause(ctx)
		}
		if msg.Keepalive {
			if msg.ServerWALEnd >= end {
				return true, nil
			}
			continue
		}
		var c *decoder.Change
		if msg.Rest != nil {
			head := d.Ahead(msg.WALStart, msg.Data)
			c = &head
		} else if c, err = d.Decode(msg.WALStart, msg.Data); err != nil {
			return true, nil // the session that publishes reports it
		}
		switch {
		case c.Transaction != nil && c.Transaction.CommitLSN >= end:
			return true, nil
		case c.Kind == decoder.KindInsert && c.Relation != nil && c.Transaction != nil:
			ctx, cancel := context.WithTimeout(ctx, lookTimeout)
			defer cancel()
			_, hidden := errors.AsType[*leftOutError](r.current().leftOut(ctx, c))
			return !hidden, nil
		}
	}
}

// lookAt implements slot.Begin for a session that leaves the slot where it is.
type lookAt pglogrepl.LSN

// Before implements slot.Begin.
func (lookAt) Before() error { return nil }

// At implements slot.Begin.
func (at lookAt) At(slot.Found) (from pglogrepl.LSN, delivered bool, err error) {
	return pglogrepl.LSN(at), false, nil
}
