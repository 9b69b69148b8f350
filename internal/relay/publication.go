package relay

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/internal/relay/outboxes"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// publication knows how the publication has to be, and notes a gap where it has left rows out.
// It is safe for concurrent use.
type publication struct {
	*env
	monitor      Monitor
	status       *status
	gaps         *continuity.Book
	backfills    *backfill.Scheduler
	confirmer    *progress.Confirmer
	checkpointer *progress.Checkpointer
	tables       *outboxes.Known

	attached attachedPartitions

	recreated  sync.Map      // the OIDs of outboxes.Comparison.Recreated
	mended     chan struct{} // a token when the publication is right again
	changesEnd atomic.Uint64 // all known changes of the catalog were committed before this LSN
	// outdated says that the instance has yielded the slot since its last comparison. It is a flag, and not a nil
	// expected, because a report of the monitor that is under way can still set expected.
	outdated atomic.Bool
	epoch    atomic.Int64 // of the checkpoint that the last session found

	mu         sync.Mutex
	expected   *catalog.Published // what sessions must agree with
	growing    *checkpoint.Gap    // see passedover.go
	uncompared string             // the mark that the checkpoint keeps until there is expected; see fingerprint.go
	// unpublished are tables that had the name of an outbox table outside of the publication, since expected was set.
	unpublished []catalog.Unpublished
	// completeBefore is catalog.Published.CompleteBefore.
	completeBefore string
	waiting        []catalog.WaitingTable // those of expected, with LastPublished
	retired        []uint32               // see catalog.Published.Retired

	stateText, markText description
}

// description caches a Mark. With a thousand tables it takes milliseconds to build, and every probe and checkpoint needs it.
type description struct {
	of   descriptionKey
	text string
}

type descriptionKey struct {
	published      *catalog.Published
	look           *slot.Info
	unpublished    int // that list only grows
	completeBefore string
}

func (d *description) get(key descriptionKey, build func() string) string {
	if d.of != key {
		d.of, d.text = key, build()
	}
	return d.text
}

// changed is called by the monitor when the publication is as it must be,
// and was not in between, or may not have been. What committed meanwhile is a gap; the
// stream goes on. A change that lost nothing is only noted: a cleanup compares with it.
func (p *publication) changed(change slot.PublicationChange) {
	if p.outdated.Load() {
		return
	}
	if p.isClaimedByAnother() { // this relay has not noticed yet, as when it was frozen
		p.forget()
		if stream, _ := p.confirmer.Current(); stream != nil {
			stream.Abort()
		}
		trySend(p.mended, struct{}{})
		return
	}
	p.changesEnd.Store(uint64(change.After))
	if before := change.Before; before != nil && !change.Again {
		p.noteAttached(change.Now, *before.Looked(), change.After)
	}
	if isolated := !change.Again && p.checkSelected(change); isolated || change.Err == nil {
		p.set(change.Now)
		return
	}
	since := change.Before.Looked()
	if since == nil {
		since = &catalog.Looked{LSN: p.status.history().LSN}
	}
	gap := continuity.PublicationChanged(*since, change.After, change.Err.Error())
	gap.Lengthened = change.Again
	gap.Tables = outboxes.ReplacedIn(change.Err)
	p.mu.Lock()
	if gone := change.Now.Lacks(p.unpublished); gone != nil && !change.Again {
		gap.Tables = append(gap.Tables, outboxes.ReplacedIn(gone)...)
	}
	p.mu.Unlock()
	if len(change.Now.Tables) > 0 { // logical messages come whatever it publishes
		p.awaitPassed(p.monitor.Latest().Info, &gap)
		p.gaps.Note(gap)
	}
	if !change.Again {
		p.set(change.Now)
		p.backfills.Reconsider() // ask at once whether this gap can be filled
		p.confirmer.PublicationMended()
	}
	trySend(p.mended, struct{}{})
}

// isClaimedByAnother reports whether another instance has claimed the checkpoint since the last session began.
// After an error it reports false, because a gap that is recorded twice costs only a backfill.
func (p *publication) isClaimedByAnother() bool {
	ctx, cancel := context.WithTimeout(context.Background(), checkpointTimeout)
	defer cancel()
	c, err := p.opt.Store.Load(ctx)
	return err == nil && c.Claims() > p.epoch.Load() && c.Owner != p.opt.Instance && !p.checkpointer.Disabled()
}

func (p *publication) set(expected *catalog.Published) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expected, p.uncompared, p.unpublished = expected, "", nil
	p.attached.follow(expected.PendingPartitions())
}

// forget leaves the publication to the slot's holder. The next session compares the catalog with the checkpoint, as a
// new process does.
func (p *publication) forget() {
	if !p.outdated.Load() { // each Expect costs a check of the catalog
		p.monitor.Expect(nil, p.monitor.Latest().Good)
		p.setGrowing(nil)
		p.outdated.Store(true) // last, so that the Expect of a session that clears it comes later
	}
}

// noteUnpublished keeps the table that an error of a session names as not published. Another table can take its place before
// the publication is mended, or the relay is started again. Then only this tells that rows are missing (I9).
func (p *publication) noteUnpublished(ctx context.Context, failed error) {
	table := catalog.CauseOf(failed).Unpublished
	if table == nil {
		return
	}
	reported := append([]catalog.Unpublished{*table}, tables.AllUnpublished(p.monitor.Latest().SelectionErr)...)
	p.mu.Lock()
	for _, t := range reported {
		if !slices.Contains(p.unpublished, t) {
			p.unpublished = append(p.unpublished, t)
		}
	}
	list, err := json.Marshal(p.unpublished)
	p.mu.Unlock()
	if err == nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkpointTimeout)
		defer cancel()
		err = p.opt.Store.NoteUnpublished(ctx, list)
	}
	if err != nil {
		p.log.Debug("cannot record an unpublished table for the next relay", zap.Error(err))
	}
}

func (p *publication) keepUncompared(mark string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.uncompared = mark
}

// current is what sessions must agree with; nil before the first one, and after a yield.
func (p *publication) current() *catalog.Published {
	if p.outdated.Load() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.expected
}

// compareCatalog runs before a session streams or gives way to a backfill. The first call, also after a yield, records a
// gap for each change since the checkpoint was written. The monitor finds the later changes.
func (p *publication) compareCatalog(now *catalog.Published, session *resume) {
	p.epoch.Store(session.stored.Claims())
	if c := session.stored; c != nil && c.SystemID == session.found.SystemID {
		p.tables.Recall(c.Tables, p.opt.Translator.Lookup)
	}
	if p.current() != nil {
		return
	}
	p.changesEnd.Store(uint64(session.found.WALEnd))
	check := p.checkAtStart(now, session)
	p.noteTables(check)
	if session.continues() {
		p.noteAttached(now, check.Last, check.End)
	}
	if !session.continues() {
		p.compareUnsaved(now, session.found)
	} else if !check.Isolates() {
		if err := now.ChangedSince(session.stored.Publication); err != nil {
			gap := continuity.PublicationChanged(check.Last, check.End, err.Error())
			gap.Tables = append(published(now.Tables), outboxes.ReplacedIn(err)...)
			p.noteLeftOut(now, check.Server, gap, err)
		}
	}
	p.set(now)
	p.outdated.Store(false)
	if server := session.found.Info; server.PassesOver() && !p.opt.Source.Messages {
		p.log.Warn(server.PassesOverText(), zap.String("hint", server.PassesOverHint()))
	}
	if risk := session.found.Info.IdleRisk(); risk != nil {
		p.log.Warn(risk.Text, zap.Stringer("hint", risk.Remedy()))
	}
	p.monitor.Expect(now, session.found.Info)
}

// noteLeftOut notes that rows were left out until the gap's end.
func (p *publication) noteLeftOut(now *catalog.Published, server *slot.Info, gap checkpoint.Gap, why error) {
	p.awaitPassed(server, &gap)
	p.gaps.Note(gap)
	p.monitor.Outlast(slot.PublicationChange{
		Err: why, Before: &slot.Info{CurrentLSN: gap.From, OldestXID: gap.PublishedBefore}, Now: now,
	})
}

// notPassedOver says of a table that the last relays did not pass over its rows, or have noted a gap for that. With a
// connector's configuration they publish each table that its lists select, and leave others out on purpose.
func (p *publication) notPassedOver(stored *checkpoint.Checkpoint) func(catalog.PublishedTable) bool {
	return func(t catalog.PublishedTable) bool {
		return p.opt.Connector || slices.Contains(stored.Tables, outboxes.Entry(t.OID, t.Table)) || slices.ContainsFunc(stored.Gaps, func(g checkpoint.Gap) bool {
			return g.Reason == checkpoint.TableUnknown && slices.Contains(g.Tables, t.Table.String())
		})
	}
}

// published are the tables as a checkpoint keeps them.
func published(tables []catalog.PublishedTable) (entries []string) {
	for _, t := range tables {
		entries = append(entries, outboxes.Entry(t.OID, t.Table))
	}
	return entries
}

// noteUnconfigured is called before the relay skips the rows of a table that is published, or was, but not
// configured. If the table has the columns of an outbox, it notes a gap. With a connector's
// configuration it does not: that names its tables, and leaves others out on purpose.
func (p *publication) noteUnconfigured(ctx context.Context, rel *decoder.Relation, table catalog.Table, exists bool, at pglogrepl.LSN) {
	if p.opt.Connector || p.opt.Source.Messages {
		return
	}
	looks := false
	for i := range p.opt.Translator.Tables() {
		_, err := p.opt.Translator.Compile(ctx, rel, i)
		looks = looks || err == nil || event.LacksHeader(err)
	}
	if !looks {
		return
	}
	gap := continuity.TableUnknown(rel.OID, table, exists, at)
	err := p.gaps.Change(ctx, func(ctx context.Context) error {
		c, err := p.opt.Store.Load(ctx)
		if err == nil && c != nil {
			gap.PublishedBefore = c.PublishedBefore
			err = p.opt.Store.NoteGap(ctx, gap)
		}
		return err
	})
	if err != nil { // nothing is confirmed until it can be written
		p.gaps.Note(gap)
	} else if slices.ContainsFunc(p.gaps.Open(), func(g checkpoint.Gap) bool { return g.From == at }) {
		p.log.Error("skipping events of an unconfigured or dropped table", zap.String("detail", gap.Detail), zap.Stringer("hint", gaphint.Remedy(gap)))
	}
}

// endUnconfigured sets the end of gaps that were noted because a table was not configured. Now it
// is, and the stream brings what is written to it from here on.
func (p *publication) endUnconfigured(c *checkpoint.Checkpoint, found slot.Found) {
	for i := range c.Gaps {
		gap := &c.Gaps[i]
		is := func(t catalog.PublishedTable) bool { return slices.Contains(gap.Tables, t.String()) }
		if gap.Unconfigured() && slices.ContainsFunc(found.Published.Tables, is) {
			gap.To, gap.Lengthened = found.WALEnd, true
			p.gaps.Note(*gap)
		}
	}
}

// state is how the publication is, without the time of the last look.
func (p *publication) state() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.expected == nil {
		return ""
	}
	return p.stateText.get(descriptionKey{published: p.expected}, p.expected.Mark)
}

// mark describes the publication, for the next relay to compare.
func (p *publication) mark() string {
	good := p.monitor.Latest().Good // first: it must not be newer than the publication
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.expected == nil {
		return p.uncompared
	}
	return p.markText.get(descriptionKey{p.expected, good, len(p.unpublished), p.completeBefore}, func() string {
		return p.remembered().MarkAt(good.Looked())
	})
}

// unpublishedUpTo is where the stream can go on that lacks rows at a position: the end of the nearest gap that has the
// rows of all tables from there on; zero: there is none. The gap may be closed: what was missing came from the table.
func (p *publication) unpublishedUpTo(ctx context.Context, at pglogrepl.LSN) (end pglogrepl.LSN, err error) {
	now := p.current()
	if at == 0 || now == nil {
		return 0, nil
	}
	var tables []string
	for _, t := range now.Tables {
		tables = append(tables, t.Table.String())
	}
	gaps := p.gaps.Open()
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	kept, err := p.opt.Store.Unpublished(ctx, at)
	gaps = append(gaps, kept...)
	for _, gap := range gaps {
		if gap.Unpublished(at, tables) && (end == 0 || gap.To < end) {
			end = gap.To
		}
	}
	return end, err
}
