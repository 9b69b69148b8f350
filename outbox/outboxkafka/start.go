package outboxkafka

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/walpost/walpost/outbox"
)

// start positions the fetcher. It returns false if ctx ends first.
//
// A runner's offset says that effects were committed, but only the bookmark shows that the database still has them.
// Any other offset is somebody's decision, and becomes the bookmark before a commit marks it as a runner's.
// Without an offset, the bookmark decides, and without both, Options.Start.
func (a *assignment) start(ctx context.Context, f *fetcher) bool {
	var first, end int64
	ok := a.retryRead(ctx, func() (err error) {
		first, end, err = a.queryBounds(ctx)
		f.next = a.groupOffset.next
		if err == nil && f.next < 0 {
			f.next, err = a.queryStart(ctx, first, end)
		}
		return err
	})
	if !ok {
		return false
	}
	stored, ok := a.open(ctx)
	if !ok {
		return false
	}
	f.sample = sample{stored.SampleOffset, stored.SampleChecksum}
	f.origin = sample{stored.FirstOffset, stored.FirstChecksum}
	skips := false // the group's offset moves the partition out of the range that the runner has read
	switch {
	case a.groupOffset.next < 0 && stored.Next >= 0:
		ok = a.retryRead(ctx, func() error { return f.resumeAtBookmark(ctx, stored.Next) })
	case a.groupOffset.marked && stored.Next < 0:
		ok = retryBlocking(ctx, func() error { return a.reportMissingBookmark(ctx) }, a)
	case a.groupOffset.marked:
		f.next = min(f.next, stored.Next)
	case a.groupOffset.next >= 0:
		ok = a.retryRead(ctx, func() error { return f.dropReplacedSample(ctx, first, end) })
		skips = f.next > stored.Next || f.next < f.origin.offset
	}
	if ok && (skips || f.sample == noSample) {
		ok = a.retryRead(ctx, func() error { return f.begin(ctx) })
	}
	if !ok {
		return false
	}
	a.rewinding.Store(f.next < a.groupOffset.next)
	place := stored
	place.Next = f.next
	place.Late = max(f.next, first) > 0 && (stored.Next < 0 || stored.Late)
	setSamples(&place, f.sample, f.origin)
	if place != stored {
		save := func() error { return a.runner.consumer.SaveBookmark(ctx, place) }
		if !retryBlocking(ctx, save, a) {
			return false
		}
	}
	a.updateBookmarks(func(b *bookmarks) {
		*b = bookmarks{opened: true, uncommitted: true, finished: place, committed: place, stored: place}
	})
	return true
}

// resumeAtBookmark moves the fetcher from Options.Start to the bookmark of a partition whose group has no offset. Kafka also
// deletes a group's offsets with their topic, so records below the bookmark are skipped only if the partition still has its sample.
// If compaction has removed that, continuing could lose events and rewinding could repeat effects, so the error blocks the partition.
func (f *fetcher) resumeAtBookmark(ctx context.Context, bookmark int64) error {
	first, end, err := f.queryBounds(ctx)
	if err != nil {
		return err
	}
	found, err := f.querySample(ctx, f.sample.offset, first, end)
	if err != nil {
		return err
	}
	b := batch{next: bookmark, sample: f.sample}
	switch {
	case bookmark < first:
		f.reportLoss(ctx, bookmark, first)
		b = batch{next: first, sample: noSample}
	case bookmark > end, f.sample.offset >= end, found.offset == f.sample.offset && found != f.sample:
		b, err = f.rewind(ctx, f.next, first, end)
	case bookmark > first && f.sample == noSample:
		b, err = f.restartAt(ctx, f.next, first, end)
	case bookmark > first && found != f.sample:
		err = &outbox.Error{
			Text: "the group has no offset, and the last record that this consumer read is gone, so it cannot tell whether the topic was recreated",
			HintText: fmt.Sprintf("stop the group, and reset the partition's offset to %d if the topic was not recreated, or else to the earliest: "+
				"see docs/reference/go-runner.md#recreated-and-truncated-topics", bookmark),
		}
	}
	if err != nil {
		return err
	}
	f.next = b.next
	f.sample = b.sample
	return nil
}

// begin makes the next record the runner's origin, unless it is the partition's first. It also samples
// the preceding record, so that the bookmark can be verified before any record has been read.
func (f *fetcher) begin(ctx context.Context) error {
	first, end, err := f.queryBounds(ctx)
	if err != nil || f.next > end { // the first fetch rewinds an offset past the end
		return err
	}
	if f.next <= first {
		f.setOrigin(0)
		return nil
	}
	f.setOrigin(f.next)
	preceding, err := f.querySample(ctx, f.next-1, first, end)
	if preceding != noSample {
		f.sample = preceding
	}
	return err
}

// reportMissingBookmark logs that a runner's offset has no bookmark, and counts the records since the consumer's registration
// as possibly lost. A restore loses their effects and a move keeps them, and only the operator knows which has happened.
func (a *assignment) reportMissingBookmark(ctx context.Context) error {
	to := a.groupOffset.next
	from, err := a.queryFirstUnread(ctx, to)
	if err != nil {
		return err
	}
	const hint = "after a restore, stop the group and reset this partition's offset, but replay nothing; a move to another database must copy the consumer's tables " +
		"in the same dump as the service's own, or parked events are lost: see docs/reference/go-runner.md#moving-to-another-database"
	if from >= to {
		a.log.WarnContext(ctx, "the database has no copy of the group's offset", "offset", to, "hint", hint)
		return nil
	}
	a.runner.lost.Add(to - from)
	a.log.ErrorContext(ctx, "the database has no copy of the group's offset, and may lack the effects of earlier records",
		"from", from, "to", to, "records", to-from, "hint", hint)
	return nil
}

// queryFirstUnread returns the offset of the first record since Consumer.UnreadSince, or else the fallback.
func (a *assignment) queryFirstUnread(ctx context.Context, fallback int64) (int64, error) {
	since, err := a.runner.consumer.UnreadSince(ctx, a.topic, int32(a.partition))
	if err != nil || since.IsZero() {
		return fallback, err
	}
	offset, err := a.queryOffsetAt(ctx, since, fallback)
	if err != nil {
		return 0, err
	}
	postdated, err := a.queryOffsetAt(ctx, time.Now(), fallback)
	if offset >= postdated { // a timestamp in the future does not show when its record was written
		return fallback, err
	}
	return offset, err
}

// dropReplacedSample forgets a sample from another log, which would overrule an operator's reset.
func (f *fetcher) dropReplacedSample(ctx context.Context, first, end int64) error {
	replaced, err := f.isSampleReplaced(ctx, first, end)
	if replaced {
		f.sample = noSample
		f.log.WarnContext(ctx, "the topic is not the one that was last read; starting at the offset to which the group was reset", "offset", f.next)
	}
	return err
}

// open calls Consumer.OpenPartition until it succeeds. It returns false if ctx ends first.
func (a *assignment) open(ctx context.Context) (stored outbox.Bookmark, ok bool) {
	a.mu.Lock()
	end := a.end
	a.mu.Unlock()
	open := func() (err error) {
		stored, err = a.runner.consumer.OpenPartition(ctx, a.topic, int32(a.partition), end)
		return err
	}
	ok = retryBlocking(ctx, open, a)
	return stored, ok
}

// reportLostEffects warns once if an event below the group's offset was applied. A rewind after a crash finds only duplicates.
func (a *assignment) reportLostEffects(ctx context.Context, results []outbox.Result) {
	i := slices.IndexFunc(results, func(r outbox.Result) bool {
		return r.Outcome == outbox.Applied && r.Message.Offset < a.groupOffset.next
	})
	if i >= 0 && a.rewinding.Swap(false) {
		a.log.WarnContext(ctx, "the database has lost committed effects; applying their events again",
			"from", results[i].Message.Offset, "to", a.groupOffset.next,
			"hint", "this follows a restore or a failover; a handler's work outside its transaction is repeated")
	}
}
