package dedup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
)

// Survey is a series of requests about many partitions. It waits for the cluster without limit, but skips a
// partition that stays unavailable while the cluster works (I10). Call one of its methods at a time.
type Survey struct {
	// Skipped has the partitions that were left out so far.
	Skipped Skipped

	reader     *Reader
	budget     *Budget // nil gives each operation and partition a full budget of its own
	background bool
	awaitEnds  bool           // see TailOptions.AwaitReplicas
	leaders    client.Leaders // found by AwaitLeaders, for the ScanTail that follows
	leadersAt  time.Time      // zero if there are none

	mu             sync.Mutex // guards Skipped and throttledSince while partitions are read concurrently
	throttledSince time.Time  // zero if no quota was hit
}

// Survey starts a survey that delivery waits for, and that therefore reports to OnAttempt. budget may be nil.
func (r *Reader) Survey(budget *Budget) *Survey {
	return &Survey{Skipped: make(Skipped), reader: r, budget: budget}
}

// BackgroundSurvey starts a survey that does not report to OnAttempt. budget may be nil.
func (r *Reader) BackgroundSurvey(budget *Budget) *Survey {
	return &Survey{Skipped: make(Skipped), reader: r, budget: budget, background: true}
}

// Retry repeats call until it succeeds or ctx ends.
func (s *Survey) Retry(ctx context.Context, call func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		err := s.reader.Timeout.AskSeveral(ctx, call)
		if err == nil {
			s.report(nil)
			return nil
		}
		if ctx.Err() != nil || !s.pause(ctx, err, s.reader.Timing.Backoff(client.Classify(err).Class, attempt)) {
			return context.Cause(ctx)
		}
	}
}

// pause reports a failed attempt and waits before the next one. It returns false if ctx ends first.
func (s *Survey) pause(ctx context.Context, err error, wait time.Duration) bool {
	s.report(err)
	s.reader.OnRetry()
	return retry.Wait(ctx, wait) == nil
}

func (s *Survey) report(err error) {
	if !s.background {
		s.reader.OnAttempt(err)
	}
}

func (s *Survey) skip(p Partition, cause error) {
	if errors.Is(cause, kafka.LeaderNotAvailable) {
		cause = errOffline
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Skipped[p] = cause
}

func isTransient(err error) bool { return client.Classify(err).Class == client.Passing }

// isRefused reports whether a partition's leader has responded with an error that a retry will not change.
func isRefused(o client.Offset) bool { return o.Answered() && !isTransient(o.Err) }

// retries decides how long the partitions of one operation are retried.
type retries struct {
	unknown     Grace
	budget      *Budget
	lastFailure time.Time
}

func (s *Survey) newRetries() retries {
	if s.budget != nil {
		return retries{budget: s.budget}
	}
	return retries{budget: s.reader.NewBudget(s.reader.Limits.Total)}
}

// allow records a partition's failure, and reports whether to try again.
func (r *retries) allow(err error) bool {
	if errors.Is(err, kafka.UnknownTopicOrPartition) {
		return r.unknown.Within(MetadataGrace)
	}
	return !r.budget.Charge(&r.lastFailure)
}

// errEndsEarly is reported during MetadataGrace for a partition that ends below its expected offset.
var errEndsEarly = fmt.Errorf("either the partition has lost records or %w", kafka.OffsetNotAvailable)

// bounds returns the partitions' current bounds. It retries during MetadataGrace if one ends below its offset in expected.
// With awaitEnds it also waits, within the budget, until the records that the leaders have stored are visible.
func (s *Survey) bounds(ctx context.Context, expected map[Partition]int64) (map[Partition]client.Bounds, error) {
	found := make(map[Partition]client.Bounds)
	if len(expected) == 0 {
		return found, nil
	}
	partitions := slices.Collect(maps.Keys(expected))
	failed, short := make(map[Partition]error), make(map[Partition]Grace)
	stored := make(logEnds)
	retries := s.newRetries()
	err := s.Retry(ctx, func(call context.Context) (again error) {
		clear(found)
		clear(failed)
		first, last, ends, err := s.listBounds(call, partitions)
		if err != nil {
			return err
		}
		stored.update(ends)
		for p, end := range last {
			if end.Err != nil {
				failed[p] = end.Err
				if !isRefused(end) && retries.allow(end.Err) {
					again = fmt.Errorf("offsets of %s/%d: %w", p.Topic, p.Number, end.Err)
				}
				continue
			}
			found[p] = client.Bounds{First: first[p].At, Last: end.At, Leader: end.Leader}
			if end.At < stored[p] {
				failed[p] = errUnreplicated
				if retries.allow(errUnreplicated) {
					again = fmt.Errorf("%s/%d: %w", p.Topic, p.Number, errUnreplicated)
				}
			}
			if end.At >= expected[p] {
				delete(short, p)
				continue
			}
			grace := short[p]
			if grace.Within(MetadataGrace) {
				again = fmt.Errorf("%s/%d ends at offset %d, but had records up to %d: %w", p.Topic, p.Number, end.At, expected[p], errEndsEarly)
			}
			short[p] = grace
		}
		return again
	})
	for p, cause := range failed {
		s.skip(p, cause)
	}
	return found, err
}

// logEnds has the lowest log end offset that each partition's leader has reported. A later one can be higher because
// other producers keep writing, or lower because a new leader lacks the unreplicated records.
type logEnds map[Partition]int64

// update adds the results of one query. It ignores errors, because not every broker reveals this offset.
func (e logEnds) update(reported map[Partition]client.Offset) {
	for p, o := range reported {
		if before, known := e[p]; o.Err == nil && (!known || o.At < before) {
			e[p] = o.At
		}
	}
}

// listBounds saves the lookup of the leaders once, if AwaitLeaders has just found all of them. A broker that has
// lost a partition since responds with an error, and the retry looks them up.
func (s *Survey) listBounds(ctx context.Context, partitions []Partition) (first, last, ends map[Partition]client.Offset, err error) {
	leaders := s.leaders
	if time.Since(s.leadersAt) > time.Second {
		leaders, err = s.reader.Leaders(ctx, partitions)
		if err != nil {
			return nil, nil, nil, err
		}
	}
	s.leadersAt = time.Time{}
	first, last, ends = s.reader.BoundsAt(ctx, leaders, s.awaitEnds)
	return first, last, ends, nil
}

// AwaitLeaders waits until the partitions have leaders, as after an election, and returns the offsets of those
// that can be scanned. It skips a partition that stays without a leader. deleted are the topics that the previous
// relay found deleted. They are skipped if they are still unknown after newTopicGrace. The survey must have a budget.
func (s *Survey) AwaitLeaders(ctx context.Context, offsets map[Partition]int64, deleted []string, newTopicGrace time.Duration) (usable map[Partition]int64, err error) {
	if len(offsets) == 0 {
		return nil, nil
	}
	partitions := slices.Collect(maps.Keys(offsets))
	var offline, unknown []Partition
	var lastFailure time.Time
	var grace Grace
	err = s.Retry(ctx, func(call context.Context) error {
		leaders, err := s.reader.Leaders(call, partitions)
		if err != nil {
			return err
		}
		if len(leaders.Leaderless) == 0 {
			s.leaders, s.leadersAt = leaders, time.Now()
		}
		usable, offline = maps.Clone(offsets), nil
		for p, cause := range leaders.Leaderless {
			switch {
			case errors.Is(cause, kafka.LeaderNotAvailable):
				delete(usable, p)
				offline = append(offline, p)
			case offsets[p] == Gone && errors.Is(cause, kafka.UnknownTopicOrPartition):
				delete(usable, p)
			}
		}
		if len(offline) > 0 && !s.budget.Charge(&lastFailure) {
			return fmt.Errorf("%s/%d: %w", offline[0].Topic, offline[0].Number, kafka.LeaderNotAvailable)
		}
		if unknown = stillDeleted(leaders, usable, deleted); len(unknown) > 0 && grace.Within(newTopicGrace) {
			return fmt.Errorf("%s: %w", unknown[0].Topic, kafka.UnknownTopicOrPartition)
		}
		return nil
	})
	for _, p := range unknown {
		delete(usable, p)
		s.skip(p, kafka.UnknownTopicOrPartition)
	}
	for _, p := range offline {
		s.skip(p, errOffline)
	}
	for p, offset := range usable {
		usable[p] = max(offset, 0) // a partition that was Gone exists again
	}
	return usable, err
}

// stillDeleted returns those of the partitions whose topic is among deleted and shows no sign of existing again.
func stillDeleted(leaders client.Leaders, partitions map[Partition]int64, deleted []string) (unknown []Partition) {
	topics := make(map[string]bool, len(deleted))
	for _, name := range deleted {
		topics[name] = true
	}
	for _, led := range leaders.ByBroker {
		for _, p := range led {
			delete(topics, p.Topic)
		}
	}
	for p, cause := range leaders.Leaderless {
		if !errors.Is(cause, kafka.UnknownTopicOrPartition) {
			delete(topics, p.Topic)
		}
	}
	for p := range partitions {
		if topics[p.Topic] {
			unknown = append(unknown, p)
		}
	}
	return unknown
}

// readRange fetches the offsets from b.First to b.Last, and skips the partition if it cannot be read. A failed
// fetch is repeated, so fetch must only collect the records. flush is called after each successful fetch, and
// says whether to continue.
func (s *Survey) readRange(ctx context.Context, p Partition, b client.Bounds, fetch func(context.Context, int64) (int64, error), flush func() (more bool, err error)) error {
	retries := s.newRetries()
	for from, attempt := b.First, 1; from < b.Last; {
		var next int64
		err := s.reader.Timeout.AskSeveral(ctx, func(call context.Context) (err error) {
			next, err = fetch(call, from)
			return err
		})
		switch {
		case err == nil:
			if more, err := flush(); err != nil || !more {
				return err
			}
			from, attempt, retries = next, 1, s.newRetries()
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !isTransient(err), s.quotaTooSlow(err), !retries.allow(err):
			s.skip(p, err)
			return nil
		default:
			wait := max(client.QuotaWait(err), s.reader.Timing.Backoff(client.Passing, attempt))
			if !s.pause(ctx, fmt.Errorf("read the end of %s/%d: %w", p.Topic, p.Number, err), wait) {
				return context.Cause(ctx)
			}
			attempt++
		}
	}
	return nil
}

// quotaTooSlow reports whether err is a quota whose delays, including the one it demands now, exceed Limits.Total.
// Under a small quota a scan would make some progress for hours.
func (s *Survey) quotaTooSlow(err error) bool {
	quota, ok := errors.AsType[*client.QuotaError](err)
	if !ok {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.throttledSince.IsZero() {
		s.throttledSince = time.Now()
		if s.budget != nil {
			s.throttledSince = s.throttledSince.Add(-s.budget.Spent())
		}
	}
	return time.Since(s.throttledSince)+quota.Wait > s.reader.Limits.Total
}
