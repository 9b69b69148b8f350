package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/retry"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// errRefill ends a session for the sake of a gap that an operator wants refilled.
var errRefill = errors.New("events that are missing are published from the table first")

// awaitKafka comes before a snapshot of the tables is taken. While one is open, vacuum removes no rows in the whole database,
// and Kafka can be away for days.
func (r *Relay) awaitKafka(ctx context.Context) error {
	if r.recovery.sink == nil {
		return nil
	}
	r.status.set(r.now(), CatchingUp, "", nil) // in this state, readiness shows what holds the sink
	_, err := r.recovery.sink.ClusterID(ctx)   // it asks until Kafka answers
	return err
}

// errFull puts a refill off. An event in flight waits for room in quarantine, and nothing is released from there
// without a stream.
var errFull = errors.New("the quarantine is full, and an event waits for room; the stream goes on meanwhile")

// awaitSettledOrFull is awaitSettled, but that it ends with errFull.
func (r *Relay) awaitSettledOrFull(intake, delivery context.Context) error {
	ctx, cancel := context.WithCancelCause(delivery)
	defer cancel(nil)
	go func() {
		for retry.Wait(ctx, 100*time.Millisecond) == nil {
			if r.quarantine.full.Load() {
				cancel(errFull)
			}
		}
	}()
	return r.awaitSettled(intake, ctx)
}

// reasons say what the gaps that are filled together have in common with their reasons.
type reasons struct {
	published bool // Kafka once had the events. They can be of any age, and what it has now may be a copy.
	elsewhere bool // The rows came from another cluster. What was deleted there left no trace here.
	upgraded  bool // The same rows are in a new cluster, whose statistics begin again.
	forgotten bool // Nothing tells any more which topics the relay has written.
}

func reasonsOf(gaps []checkpoint.Gap) (is reasons) {
	for _, g := range gaps {
		switch g.Reason {
		case checkpoint.AnotherKafka, checkpoint.KafkaLost:
			is.published = true
		case checkpoint.AnotherCluster:
			is.elsewhere = true
		case checkpoint.Upgraded:
			is.upgraded = true
		case checkpoint.CheckpointMissing:
			is.forgotten = true
		}
	}
	return is
}

// refill publishes what may be missing in Kafka from the table: the rows that were
// written since the gap began. What Kafka has of them is not sent again. It comes
// before the stream, and like the rows of a snapshot; killed in between, the next
// start does it again.
func (r *Relay) refill(intake, delivery context.Context) error {
	if len(r.refills.dueGaps()) == 0 {
		return nil
	}
	if err := r.awaitSettledOrFull(intake, delivery); errors.Is(err, errFull) {
		r.log.Warn("the gap is not refilled yet", zap.Error(err), zap.String("hint", `"walpost status" says what makes room`))
		return nil
	} else if err != nil {
		return err
	}
	if err := r.awaitKafka(intake); err != nil {
		return err
	}
	naming, stopNaming := r.status.whileNaming(intake)
	defer stopNaming()
	if err := r.refills.awaitOlder(naming, UntilEnded); errors.Is(err, ErrOlder) {
		return nil
	} else if err != nil {
		return err
	}
	r.refills.underWay.Store(true)
	defer r.refills.underWay.Store(false)
	r.gaps.refresh() // for partitions that were written a moment ago
	if err := r.gaps.update(intake); err != nil {
		return err
	}
	gaps, only := nextGaps(r.refills.dueGaps())
	if len(gaps) == 0 {
		return nil
	}
	r.pump.onlyTopics, r.pump.onlyTables = only, tablesOfAnyAge(gaps)
	r.pump.withoutRows = maps.Clone(only)
	defer func() { r.pump.onlyTopics, r.pump.onlyTables, r.pump.withoutRows = nil, nil, nil }()
	newest, history := r.pump.newest, r.status.history()
	goesOn := !r.recovery.mustRecover() && !slices.ContainsFunc(gaps, func(g checkpoint.Gap) bool { return g.Reason != checkpoint.PublicationChanged })
	r.resetPositions()
	defer func() {
		if _, pending, _ := r.tracker.Pending(); pending > 0 {
			return // the relay ends, and does not wait for them
		}
		r.resetPositions()
		if now := r.status.history(); goesOn && now.SystemID == history.SystemID && now.Timeline == history.Timeline {
			r.pump.newest, r.goesOn = newest, true
		}
	}()

	rows, err := r.opt.Refill(naming, checkpoint.OldestOf(gaps))
	stopNaming()
	if _, definite := errors.AsType[*slot.Error](err); definite && !errors.Is(err, slot.ErrInUse) {
		return r.notRefilled(intake, gaps, err)
	}
	if err != nil {
		return err
	}
	defer rows.Close(context.WithoutCancel(intake))
	if err := addAbove(intake, r.pump.onlyTables, rows); err != nil {
		return err
	}
	if err := r.sinceLastLook(intake, gaps, rows); err != nil {
		return err
	}
	r.log.Info("publishing what may be missing from the table", zap.Int("gaps", len(gaps)), zap.Stringer("up_to_lsn", rows.History().LSN))
	r.status.connecting(r.now(), rows.History())
	is := reasonsOf(gaps)
	var newTables func(*slot.Definition) bool
	if only := r.pump.onlyTables; only != nil {
		newTables = func(def *slot.Definition) bool { return only[streamedAs(def)] }
	}
	kept, err := rows.Kept(intake, gaps[0].Recent, is.upgraded, newTables)
	if err != nil {
		return err
	}
	if is.elsewhere {
		kept = slot.Kept{Older: kept.Older}
	}
	kept.Sampled = kept.Sampled || is.published // a copy does not tell of older rows
	if err := r.setLookFrom(intake, gaps, is, kept.Older); err != nil {
		return err
	}
	r.recovery.copied = is.published || r.pump.onlyTables != nil // their rows may have come from another slot
	defer func() { r.recovery.lookFrom, r.recovery.lookThrough, r.recovery.copied = nil, nil, false }()
	known, refused, err := r.narrow(intake, rows, gaps, is)
	if errors.Is(err, slot.ErrTable) {
		return r.notRefilled(intake, gaps, err)
	}
	if silent, ok := errors.AsType[*sink.UnreadError](err); ok {
		return r.notCompared(intake, gaps, silent)
	}
	if err != nil || refused {
		return err
	}
	before := r.status.published.Load()
	n, err := r.publishRows(intake, delivery, rows)
	if errors.Is(err, slot.ErrTable) || classify(err).reason == "mapping" {
		return r.notRefilled(intake, gaps, err) // a row that cannot be read, or a table without a column
	}
	if silent, ok := errors.AsType[*sink.UnreadError](err); ok {
		return r.notCompared(intake, gaps, silent)
	}
	if err != nil {
		return err
	}
	published := r.status.published.Load() - before
	// If nothing was streamed since the gap, some that are in Kafka are older.
	older := published < uint64(n) && rows.Start() <= gaps[len(gaps)-1].To && !kept.Sampled && !kept.Emptied || known == slot.ByNumber
	older = older && newTables == nil // that Kafka has some rows of a new table proves nothing of those before them
	proof, doubt, err := r.evidence(intake, gaps, rows, kept, older)
	if err != nil {
		return err
	}
	found := fmt.Sprintf("%d events are published from the table, of %d that it has", published, n)
	if from := gaps[0].Wanted.From; !from.IsZero() {
		found += " from " + from.UTC().Format(time.RFC3339) + " on (older rows are left out, as --from has said)"
	} else if doubt == nil {
		doubt = noRowsFor(r.pump.withoutRows)
	}
	if doubt != nil {
		r.log.Warn("gap refilled in part", zap.Int("rows", n), zap.Uint64("published", published), zap.String("missing", doubt.Text))
		return r.refillFailed(intake, gaps, &slot.Error{Text: found + "; " + doubt.Text, HintText: doubt.HintText})
	}
	r.log.Info("gap refilled", zap.Int("rows", n), zap.Uint64("published", published), zap.String("complete", proof))
	if only == nil && newTables == nil && gaps[0].Wanted.From.IsZero() {
		r.refilledTo = rows.History().LSN
	}
	return r.refilled(intake, gaps, rows, found+": those that were missing, and later ones of their aggregates; "+proof)
}

// noRowsFor is the doubt about topics that have lost records, and to which no row belongs; nil: there are none.
func noRowsFor(topics map[string]bool) *slot.Error {
	if len(topics) == 0 {
		return nil
	}
	names := slices.Sorted(maps.Keys(topics))
	return &slot.Error{
		Text:     checkpoint.NoRows + strings.Join(names[:min(len(names), topicsNamed)], ", ") + " now, as after a change of the topic template: the events that Kafka has lost there are still missing",
		HintText: `"walpost verify --settle 0s" names them, and the replay that publishes them to the topics of now; after that, or if they are not wanted: "walpost recover --give-up REASON"`,
	}
}

// sinceLastLook comes before a refill writes the checkpoint. Until a session has compared the publication with it, only the
// checkpoint tells what has changed while no relay ran. A refill of some topics or tables leaves that to the session.
// One of all rows makes up for each change but one: another table had the name of an outbox table. The gap keeps that.
func (r *Relay) sinceLastLook(ctx context.Context, gaps []checkpoint.Gap, rows Missing) error {
	r.publication.keepUncompared("")
	partial := r.pump.onlyTopics != nil || r.pump.onlyTables != nil
	at := slices.IndexFunc(gaps, func(g checkpoint.Gap) bool {
		return r.publication.current() == nil || !partial && g.Reason != checkpoint.PublicationChanged
	})
	if at < 0 {
		return nil
	}
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	stored, err := r.opt.Store.Load(call)
	if err != nil || stored == nil || stored.SystemID != rows.History().SystemID {
		return err
	}
	if partial {
		r.publication.keepUncompared(stored.Publication)
		return nil
	}
	tables, err := rows.Replaced(ctx, stored.Publication, rows.Tables())
	if err != nil || len(tables) == 0 {
		return err
	}
	more := gaps[at]
	more.Lengthened, more.Tables = true, replacedIn(&slot.ReplacedError{Tables: tables}) // no new gap
	if err := r.gaps.change(ctx, func(ctx context.Context) error { return r.opt.Store.NoteGap(ctx, more) }); err != nil {
		return err
	}
	for _, t := range tables {
		gaps[at].Replaced = append(slices.Clip(gaps[at].Replaced), t.String())
	}
	for _, g := range r.gaps.all() {
		if g.ID == more.ID {
			gaps[at].Others = g.Others
		}
	}
	return nil
}

// narrow leaves rows out that were published before the gaps, where transaction ids do not tell it. Where
// nothing does, and Kafka has deleted records, those rows may be all that was ever published: then an
// operator decides, and refused is true.
func (r *Relay) narrow(ctx context.Context, rows Missing, gaps []checkpoint.Gap, is reasons) (known slot.Narrowed, refused bool, err error) {
	by := slot.Narrowing{Rows: gaps[0].Recent, Copied: is.elsewhere, All: gaps[0].Wanted.All, From: gaps[0].Wanted.From}
	for _, g := range gaps {
		by.Copied = by.Copied || g.Copied
	}
	if (is.published || r.pump.onlyTables != nil) && by.From.IsZero() {
		return slot.ByID, false, nil // all that Kafka lacks is wanted
	}
	known, unknown, err := rows.Narrow(ctx, by)
	if err != nil || len(unknown) == 0 || r.recovery.lookThrough == nil {
		return known, false, err
	}
	first, err := r.recovery.sink.OffsetsSince(ctx, *r.recovery.lookThrough)
	if err != nil {
		return known, false, err
	}
	for p, offset := range first {
		if offset > 0 {
			return known, true, r.refillFailed(ctx, gaps, &slot.Error{
				Text: fmt.Sprintf("nothing tells which rows of %s were published before: the table was written anew, or came from a dump; and Kafka does not have all records any more, such as the first %d of %s/%d",
					strings.Join(unknown, ", "), offset, p.Topic, p.Number),
				HintText: `"walpost recover --plan" counts what Kafka lacks; "walpost recover --from TIME" publishes what of it was written since, and "--from all" all of it`,
			})
		}
	}
	return known, false, nil
}

// nextGaps are the gaps that are filled at once, and their topics; nil: all. What a topic has lost
// is looked for among all rows, and of that topic alone: the others may have deleted theirs by
// retention. So it is done by itself, after the other gaps. So are tables of which rows of any age are missing:
// of the other tables, old rows were published. What an operator wants of one gap does not hold for the others.
func nextGaps(due []checkpoint.Gap) (gaps []checkpoint.Gap, only map[string]bool) {
	wantedAlike := func(gaps []checkpoint.Gap) []checkpoint.Gap {
		return slices.DeleteFunc(slices.Clone(gaps), func(g checkpoint.Gap) bool { return g.Wanted != gaps[0].Wanted })
	}
	lost := func(g checkpoint.Gap) bool { return g.Reason == checkpoint.KafkaLost }
	others := slices.DeleteFunc(slices.Clone(due), lost)
	if known := slices.DeleteFunc(slices.Clone(others), checkpoint.Gap.OfAnyAge); len(known) > 0 {
		return wantedAlike(known), nil
	}
	if len(others) > 0 || len(due) == 0 {
		return wantedAlike(others), nil
	}
	due = wantedAlike(due)
	only = make(map[string]bool)
	for p := range oldestOffsets(due) {
		only[p.Topic] = true
	}
	return due, only
}

// tablesOfAnyAge are the tables of such gaps; nil: the gaps are others.
func tablesOfAnyAge(gaps []checkpoint.Gap) map[string]bool {
	if !gaps[0].OfAnyAge() {
		return nil
	}
	only := make(map[string]bool)
	for _, g := range gaps {
		for _, table := range g.Tables {
			only[table] = true
		}
	}
	return only
}

// addAbove adds the partitioned table above one of which rows are missing: it gives the rows of its partitions.
func addAbove(ctx context.Context, only map[string]bool, rows Missing) error {
	for _, table := range slices.Collect(maps.Keys(only)) {
		above, err := rows.Above(ctx, table)
		if err != nil {
			return err
		}
		if above != "" {
			only[above] = true
		}
	}
	return nil
}

// setLookFrom sets where the recovery looks for events that Kafka has: after the offsets of the
// gaps, or from the beginning of the topics. older says that there are rows from before the gaps. Relays of other slots may
// have published the rows of a new table.
func (r *Relay) setLookFrom(ctx context.Context, gaps []checkpoint.Gap, is reasons, older bool) error {
	offsets, written := oldestOffsets(gaps), make(map[string]bool)
	for p := range offsets {
		written[p.Topic] = true
	}
	if !is.published { // else they count what is not there, and so may the partitions
		r.recovery.lookFrom = offsets
	}
	if older && !is.published {
		return nil
	}
	if r.pump.onlyTables != nil {
		for _, gap := range gaps {
			for _, entry := range gap.Entries {
				others, err := r.otherSlots(ctx, entry)
				if err != nil {
					return err
				}
				for _, other := range others {
					for _, topic := range other.Topics {
						written[topic] = true
					}
				}
			}
		}
	}
	// Transaction ids may say nothing: of all rows some may be published.
	r.recovery.lookThrough = &sink.Since{All: true, Topics: func(name string) bool {
		return written[name] || is.forgotten && r.opt.Topics != nil && r.opt.Topics(name)
	}}
	return nil
}

// otherSlots are those of a table.
func (r *Relay) otherSlots(ctx context.Context, entry string) ([]checkpoint.OtherSlot, error) {
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	return r.opt.Store.OtherSlots(call, entry)
}

// publishRows publishes what Kafka lacks of the rows, and waits until it has everything. It gives
// the number of the rows.
func (r *Relay) publishRows(intake, delivery context.Context, rows Missing) (n int, err error) {
	stop := r.tellProgress(intake)
	n, err = r.pump.initial(intake, delivery, rows)
	stop()
	if aside := r.quarantine.sink; aside != nil {
		aside.Blocking(true) // the stream waits for them
		defer aside.Blocking(false)
	}
	if settled := r.awaitSettled(intake, delivery); err == nil {
		err = settled
	}
	return n, err
}

// notRefilled tells the operator why, and the stream goes on without.
func (r *Relay) notRefilled(ctx context.Context, gaps []checkpoint.Gap, err error) error {
	hint := pg.Hint(err, "mend that")
	if !strings.Contains(hint, "walpost recover") { // the relay does not try again by itself
		hint += `; then "walpost recover"`
	}
	r.log.Error("the gap cannot be refilled", zap.Error(err), zap.String("hint", hint))
	return r.refillFailed(ctx, gaps, &slot.Error{Text: "what is missing cannot be published: " + err.Error(), HintText: hint})
}

// notCompared is for partitions that do not tell what they have: all their events would be published again.
func (r *Relay) notCompared(ctx context.Context, gaps []checkpoint.Gap, silent *sink.UnreadError) error {
	return r.notRefilled(ctx, gaps, &slot.Error{Text: silent.Error(), HintText: `then "walpost recover". ` + sink.WithoutLeader})
}

// tellProgress notes every second how many rows were looked at, for the operator who waits.
func (r *Relay) tellProgress(ctx context.Context) (stop func()) {
	quit, done, began := make(chan struct{}), make(chan struct{}), r.pump.turns.Load()
	go func() {
		defer close(done)
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-quit:
				return
			}
			call, cancel := context.WithTimeout(ctx, checkpointTimeout)
			if err := r.opt.Store.Refilling(call, int64(r.pump.turns.Load()-began)); err != nil {
				r.log.Debug("progress not noted", zap.Error(err))
			}
			cancel()
		}
	}()
	return func() {
		close(quit)
		<-done
	}
}

// refilled closes the gaps, which reach up to where the rows were compared.
func (r *Relay) refilled(ctx context.Context, gaps []checkpoint.Gap, rows Missing, because string) error {
	for i := range gaps {
		gaps[i].To = max(gaps[i].To, rows.History().LSN)
	}
	return r.gaps.change(ctx, func(ctx context.Context) error { return r.opt.Store.Refilled(ctx, gaps, because) })
}

func (r *Relay) refillFailed(ctx context.Context, gaps []checkpoint.Gap, cause error) error {
	why := cause.Error()
	if h := pg.Hint(cause, ""); h != "" {
		why += "; " + h
	}
	return r.gaps.change(ctx, func(ctx context.Context) error { return r.opt.Store.RefillFailed(ctx, gaps, why) })
}

// droppedTables are those whose rows can be nowhere: they waited for a slot that is gone, or were written
// while there was no publication. A table that was dropped while it was published is complete in the stream.
func droppedTables(gaps []checkpoint.Gap) (waited, unpublished []string) {
	for _, gap := range gaps {
		switch {
		case gap.Reason != checkpoint.PublicationChanged:
			waited = append(waited, gap.Dropped...)
		case strings.HasPrefix(gap.Detail, "publication "): // what changed was not only the table
			unpublished = append(unpublished, gap.Dropped...)
		}
	}
	return unique(waited), unique(unpublished)
}

// oldestOffsets are, for each partition, the oldest offset of the gaps. Everything that the relay has
// published since they began lies after it.
func oldestOffsets(gaps []checkpoint.Gap) map[checkpoint.Partition]int64 {
	offsets := make(map[checkpoint.Partition]int64)
	for _, gap := range gaps {
		for p, offset := range gap.Offsets {
			if known, ok := offsets[p]; !ok || offset < known {
				offsets[p] = offset
			}
		}
	}
	return offsets
}
