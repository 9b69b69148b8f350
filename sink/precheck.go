package sink

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// An acknowledgement shows a loss only after its batch has landed ahead of the lost records. So with
// Quarantine.WaitOnLoss, a topic's end offsets are checked before the next batch whenever the topic may have
// been recreated or truncated: it was unknown, a leader has changed, a broker has lost our sequence, or
// nothing was acknowledged for a while. A loss between two batches that follow each other closely is still
// found only by the second one.

const (
	// precheckIdle is how long an acknowledgement or a check vouches for a topic.
	precheckIdle = 2 * time.Second
	// precheckRetry is the pause between two attempts at a check.
	precheckRetry = 200 * time.Millisecond
)

// precheck is a topic's state of that check.
type precheck struct {
	due      bool      // nothing is sent until the check has passed
	round    int       // counts the suspicions; an answer counts only for the one for which it was requested
	intactAt time.Time // of the last acknowledgement or passed check
	asked    time.Time // the first attempt of this round; zero: there was none
	short    time.Time // since when a partition ends too early; zero: none does
}

// suspectTopic makes a check due. The mutex is held.
func (k *Kafka) suspectTopic(t *topic) {
	if k.waiting.on {
		t.precheck.due, t.precheck.asked = true, time.Time{}
		t.precheck.round++
	}
}

// suspectIfIdle is called before a lane is offered. The mutex is held.
func (k *Kafka) suspectIfIdle(t *topic) {
	if k.waiting.on && !t.precheck.due && time.Since(t.precheck.intactAt) > precheckIdle {
		k.suspectTopic(t)
	}
}

// changed reports whether an answer has other partitions or leader epochs than the last one.
func (t *topic) changed(partitions []metadata.ResponsePartition) bool {
	return len(partitions) != len(t.lanes) || slices.ContainsFunc(partitions, func(p metadata.ResponsePartition) bool {
		epoch, known := t.epochs[p.PartitionIndex]
		return p.ErrorCode == 0 && (!known || epoch != p.LeaderEpoch)
	})
}

// runPrechecks checks the topics whose records wait for that.
func (k *Kafka) runPrechecks(ctx context.Context) error {
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-k.prechecks:
		case <-again:
		}
		if again = nil; k.precheckOnce(ctx) {
			again = time.After(retry.Jittered(precheckRetry))
		}
	}
}

// precheckOnce makes one attempt, and reports whether another is needed.
func (k *Kafka) precheckOnce(ctx context.Context) (again bool) {
	type attempt struct {
		round int
		had   map[Partition]int64
	}
	attempts := make(map[*topic]attempt)
	var partitions []Partition
	k.mu.Lock()
	for _, t := range k.topics {
		if !t.precheck.due || t.unknown || t.hold != nil || !t.waits() {
			continue // whatever ends that offers the lanes again
		}
		had := k.progress.knownEnds(t)
		if len(had) == 0 {
			k.endPrecheck(t)
			continue
		}
		if t.precheck.asked.IsZero() {
			t.precheck.asked = time.Now()
		}
		attempts[t] = attempt{t.precheck.round, had}
		for p := range had {
			partitions = append(partitions, p)
		}
	}
	k.mu.Unlock()
	if len(attempts) == 0 {
		return false
	}
	// A broker that hangs must not delay the partitions of the others for long.
	call, cancel := context.WithTimeout(ctx, k.client.Timeout.Allowed()/10)
	defer cancel()
	ends, _ := k.client.ListOffsets(call, client.Partitions(partitions), client.Latest) // after an error no partition has answered
	k.mu.Lock()
	defer k.mu.Unlock()
	for t, a := range attempts {
		if t.precheck.round == a.round {
			k.judgeEnds(t, a.had, ends)
		}
		again = again || t.precheck.due
	}
	return again
}

// knownEnds returns the ends of a topic's partitions that had records, including partitions that the topic
// no longer has.
func (p *progress) knownEnds(t *topic) map[Partition]int64 {
	had := make(map[Partition]int64)
	for at := (Partition{Topic: t.name}); ; at.Number++ {
		end, known := p.registered[at]
		if !known && int(at.Number) >= len(t.lanes) {
			return had
		}
		if end > 0 {
			had[at] = end
		}
	}
}

// judgeEnds ends a check if it can. One partition that has its records shows that the topic is the same one.
// A partition that ends too early is doubted for a while, because its leader may be new. If no partition
// answers for as long, the records are sent unchecked (I10). The mutex is held.
func (k *Kafka) judgeEnds(t *topic, had map[Partition]int64, ends map[client.Partition]client.Offset) {
	c, intact, short := &t.precheck, false, make(map[Partition]int64)
	for p, end := range had {
		switch now, answered := ends[p]; {
		case !answered || k.progress.registered[p] != end: // a batch or another check has told meanwhile
		case now.Err == nil && now.At >= end:
			intact = true
		case now.Err == nil:
			short[p] = now.At
		case int(p.Number) >= len(t.lanes) && errors.Is(now.Err, kafka.UnknownTopicOrPartition):
			short[p] = gone
		}
	}
	switch {
	case len(short) == 0:
		if intact || time.Since(c.asked) > dedup.MetadataGrace && (c.short.IsZero() || time.Since(c.short) > lostWithin) {
			k.endPrecheck(t)
		}
	case c.short.IsZero():
		c.short = time.Now()
	case time.Since(c.short) > dedup.MetadataGrace:
		for p, end := range short {
			k.noteShortened(p, end)
		}
		k.endPrecheck(t)
	}
}

// endPrecheck lets a topic's lanes go, unless a loss holds them. The mutex is held.
func (k *Kafka) endPrecheck(t *topic) {
	t.precheck = precheck{round: t.precheck.round, intactAt: time.Now()}
	for _, l := range t.lanes {
		k.offer(l)
	}
}
