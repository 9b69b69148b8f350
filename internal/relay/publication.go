package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/slot"
)

// publicationBroken is called by the monitor. From here on nothing is confirmed: the
// server leaves rows out of the stream without a word, until the publication is as it
// must be.
func (r *Relay) publicationBroken(err error) {
	r.mu.Lock()
	first := r.publicationErr == nil
	r.publicationErr = err
	stream := r.stream
	r.mu.Unlock()
	if first {
		r.log.Error("publication broken, nothing is confirmed any more", zap.Error(err))
	}
	if stream != nil {
		stream.Abort()
	}
}

// publicationChanged is called by the monitor when the publication is as it must be,
// and was not in between, or may not have been. What committed meanwhile is a gap; the
// stream goes on. A change that lost nothing is only noted: a cleanup compares with it.
func (r *Relay) publicationChanged(change slot.PublicationChange) {
	if change.Err == nil {
		r.mu.Lock()
		r.expected = change.Now
		r.mu.Unlock()
		return
	}
	gap := checkpoint.Gap{To: change.After, Reason: checkpoint.PublicationChanged, Detail: change.Err.Error(), Lengthened: change.Again, Tables: replacedIn(change.Err)}
	if before := change.Before; before != nil {
		gap.From, gap.PublishedBefore = before.CurrentLSN, before.OldestXID
	} else {
		gap.From = r.status.history().LSN
	}
	if len(change.Now.Tables) > 0 { // logical messages come whatever it publishes
		r.awaitPassed(r.monitor.Latest().Info, &gap)
		r.recovery.gaps.note(r, gap)
	}
	if !change.Again {
		r.mu.Lock()
		r.expected, r.publicationErr = change.Now, nil
		r.refillAskAt = time.Time{} // ask at once whether this gap can be filled
		r.mu.Unlock()
	}
	select {
	case r.publicationMended <- struct{}{}:
	default:
	}
}

func (r *Relay) publicationError() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.publicationErr
}

func (r *Relay) publicationNow() *slot.Published {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.expected
}

// expectPublication takes the publication as the first session finds it. Where it changed since
// the checkpoint was written, while no relay looked, what committed since is a gap.
func (r *Relay) expectPublication(now *slot.Published, session *resume) {
	r.mu.Lock()
	r.expected = now
	r.mu.Unlock()
	if server := session.found.Info; server.PassesOver() && !r.opt.Messages {
		r.log.Warn(server.PassesOverText(), zap.String("hint", server.PassesOverWay()))
	}
	r.monitor.Expect(now, session.found.Info)
	stored := session.stored
	if stored == nil || stored.LSN == 0 && stored.Began == 0 || stored.SystemID != session.found.SystemID {
		return
	}
	asked := *now
	asked.Tables = slices.DeleteFunc(slices.Clone(now.Tables), func(t slot.PublishedTable) bool {
		return t.Inherited && slices.Contains(stored.Tables, entry(t.OID, t.Table)) // a relay has adopted it, and had all its rows
	})
	from := max(stored.LSN, stored.Began)
	added := asked.AddedSince(stored.Publication, r.notPassedOver(stored))
	if len(added) > 0 {
		gap := checkpoint.Gap{From: from, Tables: published(added), Only: true} // their rows may be of any age
		if stored.LSN == 0 {
			gap.PublishedBefore = stored.PublishedBefore // rows from before the first slot are not wanted
		}
		var why []string
		for _, t := range added {
			why = append(why, fmt.Sprintf("table %s is new in the configuration, and may have rows that were not published", t.Table))
		}
		r.noteLeftOut(now, session, gap, errors.New(strings.Join(why, "; ")))
	}
	if err := now.ChangedSince(stored.Publication); err != nil {
		gap := checkpoint.Gap{From: from, PublishedBefore: stored.PublishedBefore, Tables: append(published(now.Tables), replacedIn(err)...)}
		if looked := slot.LookedAt(stored.Publication); looked != nil && gap.PublishedBefore != "" {
			// The last relay went on until it would have looked again.
			gap.From, gap.PublishedBefore = min(from, looked.LSN), looked.OldestXID // the checkpoint's own may be older still
		}
		r.noteLeftOut(now, session, gap, err)
	}
}

// noteLeftOut notes that rows were left out until this session.
func (r *Relay) noteLeftOut(now *slot.Published, session *resume, gap checkpoint.Gap, why error) {
	gap.To, gap.Reason, gap.Detail = session.found.WALEnd, checkpoint.PublicationChanged, why.Error()
	r.awaitPassed(session.found.Info, &gap)
	r.recovery.gaps.note(r, gap)
	r.monitor.Outlast(slot.PublicationChange{
		Err: why, Before: &slot.Info{CurrentLSN: gap.From, OldestXID: gap.PublishedBefore}, Now: now,
	})
}

// notPassedOver says of a table that the last relays did not pass over its rows, or have noted a gap for that. With a
// connector's configuration they publish each table that its lists select, and leave others out on purpose.
func (r *Relay) notPassedOver(stored *checkpoint.Checkpoint) func(slot.PublishedTable) bool {
	_, adopts := r.opt.Translator.(route.Adopter)
	return func(t slot.PublishedTable) bool {
		return adopts || slices.Contains(stored.Tables, entry(t.OID, t.Table)) || slices.ContainsFunc(stored.Gaps, func(g checkpoint.Gap) bool {
			return g.Reason == checkpoint.TableUnknown && slices.Contains(g.Tables, t.Table.String())
		})
	}
}

// replacedIn names the outbox tables whose places others may have taken for a while, as a gap
// keeps them.
func replacedIn(err error) (entries []string) {
	for _, t := range slot.Replaced(err) {
		entries = append(entries, entry(0, t))
	}
	return entries
}

// published are the tables as a checkpoint keeps them.
func published(tables []slot.PublishedTable) (entries []string) {
	for _, t := range tables {
		entries = append(entries, entry(t.OID, t.Table))
	}
	return entries
}

// noteUnconfigured is called before the relay skips the rows of a table that is published, or was, but not
// configured. If the table has the columns of an outbox, it notes a gap. With a connector's
// configuration it does not: that names its tables, and leaves others out on purpose.
func (r *Relay) noteUnconfigured(ctx context.Context, rel *decoder.Relation, table slot.Table, exists bool, at pglogrepl.LSN) {
	if _, own := r.opt.Translator.(*route.Rows); !own || r.recovery.store == nil {
		return
	}
	looks := false
	for i := range r.opt.Translator.Tables() {
		_, err := r.opt.Translator.Compile(ctx, rel, i)
		looks = looks || err == nil
	}
	if !looks {
		return
	}
	gap := checkpoint.Gap{From: at, Reason: checkpoint.TableUnknown}
	if exists {
		gap.Detail = fmt.Sprintf("table %s was published, looks like an outbox, and is not configured: its rows are passed over", table)
	} else {
		gap.Detail = fmt.Sprintf("table %s was published, looked like an outbox, and is dropped: its rows are passed over", table)
		gap.Dropped = []string{table.String()}
	}
	gap.Tables = []string{entry(rel.OID, table)}
	err := r.changeGaps(ctx, func(ctx context.Context) error {
		c, err := r.recovery.store.Load(ctx)
		if err == nil && c != nil {
			gap.PublishedBefore = c.PublishedBefore
			err = r.recovery.store.NoteGap(ctx, gap)
		}
		return err
	})
	if err != nil { // nothing is confirmed until it can be written
		r.recovery.gaps.note(r, gap)
	} else if slices.ContainsFunc(r.recovery.gaps.all(), func(g checkpoint.Gap) bool { return g.From == at }) {
		r.log.Error("events are passed over", zap.String("detail", gap.Detail), zap.String("hint", gap.Hint()))
	}
}

// endUnconfigured sets the end of gaps that were noted because a table was not configured. Now it
// is, and the stream brings what is written to it from here on.
func (r *Relay) endUnconfigured(c *checkpoint.Checkpoint, found slot.Found) {
	for i := range c.Gaps {
		gap := &c.Gaps[i]
		is := func(t slot.PublishedTable) bool { return slices.Contains(gap.Tables, t.Table.String()) }
		if gap.Unconfigured() && slices.ContainsFunc(found.Published.Tables, is) {
			gap.To, gap.Lengthened = found.WALEnd, true
			r.recovery.gaps.note(r, *gap)
		}
	}
}

// publicationState is how the publication is, without the time of the last look.
func (r *Relay) publicationState() string {
	if p := r.publicationNow(); p != nil {
		return p.Mark()
	}
	return ""
}

// publicationMark describes the publication, for the next relay to compare.
func (r *Relay) publicationMark() string {
	if p := r.publicationNow(); p != nil {
		return p.MarkAt(r.monitor.Latest().Good)
	}
	return ""
}

// pause waits before the next session, or until the publication is mended.
func (r *Relay) pause(ctx context.Context, wait time.Duration) error {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-r.publicationMended:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
