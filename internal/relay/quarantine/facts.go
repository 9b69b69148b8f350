package quarantine

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/slot"
)

// kafkaFacts is all that reconcile knows besides the entries. The maps with integer keys are by entry ID.
type kafkaFacts struct {
	delivered   map[int64]bool                   // Kafka has the entry's record
	superseded  map[dedup.Digest]bool            // see Starter.findSuperseded
	obsolete    map[int64]bool                   // the row yields no event any more, so Kafka lacks nothing, and may have newer events of its key
	replaced    map[int64]bool                   // an operator's replacement was restored from Kafka
	repaired    map[int64][16]byte               // see Index.repairedDigests
	newestOther map[checkpoint.KeyName]time.Time // see Starter.readOtherRecords
	wentBackAt  pglogrepl.LSN                    // see Term.WentBackAt
	messages    bool                             // see Parts.Messages
}

// restored reports whether there is a sign of a restore. Without one, the database has forgotten no release.
func (f kafkaFacts) restored() bool { return f.wentBackAt > 0 || len(f.replaced) > 0 }

// gatherFacts looks for each entry in the result of the deduplication scan. Its only write restores lost replacements,
// because open entries must be compared in their replaced form.
func (s *Starter) gatherFacts(ctx context.Context, entries *checkpoint.InQuarantine) (f kafkaFacts, err error) {
	f = kafkaFacts{delivered: map[int64]bool{}, obsolete: map[int64]bool{}, wentBackAt: s.term.WentBackAt(), messages: s.messages}
	f.superseded = s.findSuperseded(entries, f)
	for i := range entries.Releasing {
		if err := s.findByRecord(ctx, &f, &entries.Releasing[i]); err != nil {
			return f, err
		}
	}
	if f.replaced, err = s.restoreReplacements(ctx, entries); err != nil {
		return f, err
	}
	if f.repaired, err = s.index.repairedDigests(ctx, entries.Open); err != nil {
		return f, err
	}
	for _, e := range entries.Open {
		if err := s.findOpen(ctx, &f, e); err != nil {
			return f, err
		}
	}
	if s.timed && f.wentBackAt > 0 { // times that the application chooses prove nothing
		f.newestOther, err = s.readOtherRecords(ctx, f.orderedEntries(entries), entries.HasKeysIn())
	}
	return f, err
}

// findSuperseded returns the digests of the entries whose copy in Kafka may precede an older event of their key. A backfill
// quarantines events that it has to repeat, and it publishes those that wait for a topic before the ones whose rows are deleted.
func (s *Starter) findSuperseded(entries *checkpoint.InQuarantine, f kafkaFacts) map[dedup.Digest]bool {
	var digests []dedup.Digest
	topicWaits := hasWaitingTopic(entries)
	for _, e := range f.orderedEntries(entries) {
		if e.At.Commit == 0 || topicWaits {
			digests = append(digests, e.Digest)
		}
	}
	return s.sink.Superseded(digests)
}

// findOpen adds the facts of an open entry. It reads the whole entry only if a forgotten release may have sent it in
// another form than its digest describes.
func (s *Starter) findOpen(ctx context.Context, f *kafkaFacts, e checkpoint.Unpublished) error {
	find := s.sink.DeliveredDigest
	if e.At.Commit == 0 { // the event came from the table; leave the record for the stream, which may bring it too
		find = s.sink.HasDigest
	}
	sum, isRepaired := f.repaired[e.ID]
	if find(e.Digest) || isRepaired && s.sink.HasDigest(sum) {
		f.delivered[e.ID] = true
		return nil
	}
	hasOtherForm := e.Remade || f.replaced[e.ID]
	if !hasOtherForm || !f.restored() {
		return nil
	}
	entry, err := queryStore(ctx, s.opt.Store.Waiting, e.ID)
	if err != nil || entry == nil {
		return err
	}
	return s.findByRecord(ctx, f, entry)
}

// findByRecord adds the facts of an entry in the form in which it would be released. A row that fails permanently must
// not prevent every session: it counts as missing, and its release reports the error.
func (s *Starter) findByRecord(ctx context.Context, f *kafkaFacts, entry *checkpoint.Quarantined) error {
	if entry.LacksValue() {
		f.delivered[entry.ID] = s.sink.DeliveredDigest(entry.Digest)
		return nil
	}
	r := s.opt.recordOf(entry)
	if entry.Row && s.opt.Remake != nil && !tooLarge(entry) {
		remade, needed, err := s.opt.remake(ctx, entry)
		switch {
		case err == nil && !needed:
			f.obsolete[entry.ID] = true
			return nil
		case err == nil:
			r = remade
		case isTransient(err):
			return err
		}
	}
	f.delivered[entry.ID] = s.sink.Delivered(r)
	return nil
}

// isTransient reports whether err is an outage of a schema registry or of PostgreSQL.
func isTransient(err error) bool {
	reject, ok := errors.AsType[*event.Reject](err)
	return ok && reject.Passing || slot.IsPassing(err)
}

// restoreReplacements gives open entries the replacements that Kafka has and the database has lost, and returns their
// IDs. The Index gets the replacements that have no entry; see replaced.go.
func (s *Starter) restoreReplacements(ctx context.Context, entries *checkpoint.InQuarantine) (map[int64]bool, error) {
	records := s.sink.TakeReplaced()
	if err := s.index.expectReplaced(ctx, records); err != nil {
		return nil, err
	}
	var forms []checkpoint.ReplacedBefore
	for _, r := range records {
		for _, original := range r.Was {
			forms = append(forms, checkpoint.ReplacedBefore{Quarantined: replacementEntry(r), Was: original})
		}
	}
	if len(forms) == 0 || len(entries.Open) == 0 {
		return nil, nil
	}
	ids, err := queryStore(ctx, s.opt.Store.ReplaceAgain, forms)
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	s.log.Info("the database has lost an operator's replacements of quarantined events; restoring them from Kafka", zap.Int("events", len(ids)))
	changed := make(map[int64]bool, len(ids))
	for _, id := range ids {
		changed[id] = true
	}
	return changed, nil
}

// readOtherRecords reads what Kafka received after the checkpoint of a restored database. For each key of the entries,
// it returns the newest time of a record that is not in quarantine.
func (s *Starter) readOtherRecords(ctx context.Context, open []checkpoint.Unpublished, topics func(string) bool) (map[checkpoint.KeyName]time.Time, error) {
	if len(open) == 0 {
		return nil, nil
	}
	keys := make(map[checkpoint.KeyName]bool)
	digests := make(map[[16]byte]bool, len(open))
	for _, e := range open {
		keys[e.Key] = true
		digests[e.Digest] = true
	}
	newest := make(map[checkpoint.KeyName]time.Time)
	err := s.sink.EachInTail(ctx, topics, func(r dedup.OwnEvent) {
		if key := checkpoint.NameOf(r.At.Topic, r.Key); keys[key] && !digests[r.Digest] && r.Time.After(newest[key]) {
			newest[key] = r.Time
		}
	})
	return newest, err
}
