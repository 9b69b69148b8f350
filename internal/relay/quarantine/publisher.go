package quarantine

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/sink"
)

// noRetry is the delay for Store.Unreleased that schedules no automatic retry.
const noRetry time.Duration = -1

var errNotRequested = errors.New("an oversized row is retried only at an operator's request")

// publisher sends one release at a time to Kafka, and records the result in the store.
type publisher struct {
	env
	term   Term
	sink   Sink
	census *Census
	probes *partitionProbes

	inFlight    *atomic.Pointer[release] // read by the Writer and at each acknowledgement
	lostRelease bool                     // the database has lost a release, so this term releases nothing more
}

// publish builds and sends the records of a release. Entries that cannot take part go back to the store first.
func (p *publisher) publish(ctx context.Context, rel *release) (result outcome, err error) {
	records, rest, buildErr := p.buildRecords(ctx, rel)
	if len(rest.entries) > 0 {
		if err := p.opt.Store.Unreleased(ctx, idsOf(rest.entries), rest.delay); err != nil {
			return outcome{}, errors.Join(buildErr, err)
		}
	}
	result.ok = true
	if len(records) > 0 {
		result, err = p.sendMissing(ctx, rel, records)
	} else if len(rel.ids) > 0 {
		err = p.markPublished(ctx, rel, "it makes no event")
	}
	result.ok = result.ok && buildErr == nil
	return result, errors.Join(buildErr, err)
}

// postponed are entries that are left for a later release.
type postponed struct {
	entries []checkpoint.Quarantined
	delay   time.Duration
}

// buildRecords chooses the entries that take part in a release, and returns their records. These have one topic, and
// their ordinals are indexes of rel.entries. The results are valid even if some entries failed.
func (p *publisher) buildRecords(ctx context.Context, rel *release) (records []*sink.Record, rest postponed, errs error) {
	var rowBytes int64 // the store cannot tell how large the record of a row is
	for i := range rel.entries {
		entry := &rel.entries[i]
		if rowBytes > checkpoint.ReleaseBytes {
			return records, postponed{entries: rel.entries[i:]}, errs
		}
		r, needed, err := p.buildRecord(ctx, entry)
		errs = errors.Join(errs, err)
		switch {
		case err != nil && entry.Topic == "":
			continue // entries without a topic do not wait for each other
		case err != nil && len(rel.groups) == 1:
			return records, postponed{entries: rel.entries[i+1:], delay: noRetry}, errs
		case err != nil:
			return records, postponed{entries: rel.entries[i+1:]}, errs
		case needed && len(records) > 0 && r.Topic != records[0].Topic: // a new configuration has changed the topic
			return records, postponed{entries: rel.entries[i:]}, errs
		}
		rel.ids = append(rel.ids, entry.ID)
		rel.bytes += int64(entry.Bytes)
		if needed {
			r.Tag = sink.Tag{Ordinal: uint32(i)}
			records = append(records, r)
			if entry.Row {
				rowBytes += r.Cost()
			}
		}
	}
	return records, postponed{}, errs
}

// buildRecord returns an entry's record. If that fails or the topic is forbidden, it stores the entry's new reason.
func (p *publisher) buildRecord(ctx context.Context, entry *checkpoint.Quarantined) (r *sink.Record, needed bool, err error) {
	requested := entry.RetryAt.Year() > 1
	switch {
	case entry.Reason == checkpoint.NewerInKafka: // the entry is here only because another one of its key was due
		return nil, false, errors.Join(checkpoint.ErrNewerInKafka, p.opt.Store.Unreleased(ctx, []int64{entry.ID}, noRetry))
	case entry.Row && p.opt.Remake == nil:
		return nil, false, errors.New("this relay cannot convert quarantined rows to records")
	case tooLarge(entry) && !requested:
		return nil, false, errors.Join(errNotRequested, p.opt.Store.Unreleased(ctx, []int64{entry.ID}, noRetry))
	case entry.Row:
		r, needed, err = p.opt.remake(ctx, entry)
	case entry.LacksValue():
		err = checkpoint.ErrRowMissing
	default:
		r, needed = p.opt.recordOf(entry), true
	}
	if err == nil && needed {
		err = p.opt.checkTopic(r.Topic)
	}
	if err == nil {
		return r, needed, nil
	}
	refused := *entry
	refused.State = checkpoint.StateRefused
	refused.Reason = reasonOf(err)
	refused.Refusal = failureOf(refused.Reason, err)
	refused.RetryAt = time.Time{}
	return nil, false, errors.Join(err, p.opt.Store.Keep(ctx, []checkpoint.Quarantined{refused}))
}

// sendMissing sends those records of a release that Kafka does not have yet.
func (p *publisher) sendMissing(ctx context.Context, rel *release, records []*sink.Record) (outcome, error) {
	topic := records[0].Topic
	for deadline := time.Now().Add(sinkTimeout); !p.sink.KnowsTopic(topic) && time.Now().Before(deadline); {
		p.sink.TopicUsable(topic) // requests the topic's metadata
		if err := retry.Wait(ctx, 10*time.Millisecond); err != nil {
			return outcome{}, err
		}
	}
	inKafka, err := p.sink.Stored(ctx, records)
	if err != nil {
		return outcome{}, p.markUnsent(ctx, rel, err)
	}
	var found, missing []*sink.Record
	for i, r := range records {
		if inKafka[i] {
			found = append(found, r)
		} else {
			missing = append(missing, r)
		}
	}
	if len(missing) == 0 {
		if err = p.markPublished(ctx, rel, checkpoint.FoundInKafka); err == nil {
			p.sink.Resolved(found)
		}
		return outcome{ok: true}, err
	}
	if err := p.sink.Outlived(ctx, missing); err != nil {
		return outcome{}, p.markUnsent(ctx, rel, err)
	}
	return p.send(ctx, rel, missing, found)
}

// send hands records to the sink, waits until they are settled, and marks the release as published. If ctx ends first,
// the release stays in flight, and the next instance finds out what Kafka has.
func (p *publisher) send(ctx context.Context, rel *release, records, found []*sink.Record) (outcome, error) {
	events := len(records)
	if !p.begin(rel, records) {
		return outcome{}, p.opt.Store.Unreleased(context.WithoutCancel(ctx), rel.ids, 0)
	}
	if err := p.sink.Release(records); err != nil {
		defer p.end(rel, events)
		return outcome{}, p.markUnsent(ctx, rel, err)
	}
	clear(records) // the sink has copied them, and the caller's array would keep their payloads alive
	select {
	case <-rel.settled:
	case <-ctx.Done():
		return outcome{}, context.Cause(ctx)
	}
	failpoint.Hit("quarantine.before-released")
	// Until the store has recorded the release, a successor has to find these events in Kafka.
	backoff := retry.Backoff{Max: 5 * time.Second}
	err := p.markPublished(ctx, rel, "published")
	for err != nil && !errors.Is(err, checkpoint.ErrWentBack) {
		p.log.Warn("cannot record which quarantined events were published", zap.Error(err))
		if retry.Wait(ctx, backoff.Next()) != nil {
			return outcome{refusedKeys: rel.refusedKeys}, err
		}
		err = p.markPublished(ctx, rel, "published")
	}
	defer p.end(rel, events)
	if err != nil {
		return outcome{refusedKeys: rel.refusedKeys}, err // the next session finds these events in Kafka
	}
	p.sink.Resolved(found)
	p.probes.noteFlowing(rel)
	failpoint.Hit("quarantine.after-released")
	return rel.outcome(), nil
}

// begin puts a release in flight. It returns false if the term cannot publish any more.
func (p *publisher) begin(rel *release, records []*sink.Record) (ok bool) {
	if p.lostRelease {
		return false
	}
	if rel.tx, ok = p.term.BeginRelease(len(records)); !ok {
		return false
	}
	for _, r := range records {
		r.Tag.Tx = rel.tx
	}
	for i := range rel.entries { // lets the payloads be freed once the sink has copied the records
		rel.entries[i].Value = nil
		rel.entries[i].Headers = nil
	}
	rel.unsettled.Store(int64(len(records)))
	p.inFlight.Store(rel)
	return true
}

// end settles the transaction of the release in flight.
func (p *publisher) end(rel *release, events int) {
	p.inFlight.Store(nil)
	p.sink.Released(!p.lostRelease)
	p.term.EndRelease(rel.tx, events)
}

// markPublished resolves the entries of a release, except those that were refused again. That makes room at once.
func (p *publisher) markPublished(ctx context.Context, rel *release, because string) error {
	if err := p.opt.Store.Published(ctx, rel.ids, because); err != nil {
		p.lostRelease = p.lostRelease || errors.Is(err, checkpoint.ErrWentBack)
		return err
	}
	p.census.add(usage{events: -int64(len(rel.ids)), bytes: -rel.bytes}, usage{})
	return nil
}

// markUnsent stores why the entries of a group were not sent. Several groups are instead retried at once, each alone.
func (p *publisher) markUnsent(ctx context.Context, rel *release, cause error) error {
	if len(rel.groups) > 1 {
		return p.opt.Store.Unreleased(ctx, rel.ids, 0)
	}
	if rel.groups[0].All { // the first entry carries the cause for the whole topic
		if err := p.opt.Store.NotTried(ctx, rel.ids[:1], 0, failureOf("", cause)); err != nil || len(rel.ids) == 1 {
			return err
		}
		return p.opt.Store.Unreleased(ctx, rel.ids[1:], noRetry)
	}
	if e, ok := errors.AsType[*client.Error](cause); ok && e.Verdict.Class == sink.Poison {
		return p.opt.Store.Unreleased(ctx, rel.ids, recheckDelay) // the stored reason still applies
	}
	var blocker int64 // the entry that blocks the others from here on, or zero if one already does
	if !slices.ContainsFunc(rel.entries, func(e checkpoint.Quarantined) bool { return e.State != checkpoint.StateBehind }) {
		blocker = rel.ids[0]
	}
	return p.opt.Store.NotTried(ctx, rel.ids, blocker, failureOf("", cause))
}

func idsOf(list []checkpoint.Quarantined) []int64 {
	ids := make([]int64, len(list))
	for i := range list {
		ids[i] = list[i].ID
	}
	return ids
}
