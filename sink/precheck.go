package sink

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"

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

// prechecker runs those checks. Its methods take the sink's mutex unless they say otherwise.
type prechecker struct {
	mu       *sync.Mutex // the sink's
	client   *client.Client
	topics   topicMap
	progress *progress
	losses   *lossDetector
	resume   func(*topic)  // lets a topic's lanes send again
	work     chan struct{} // records wait for a check
}

// require blocks a topic's lanes until a check has passed. The mutex is held.
func (c *prechecker) require(t *topic) {
	if c.losses.holds.on {
		t.precheck.due, t.precheck.asked = true, time.Time{}
	}
	t.precheck.round++
}

// beginScan lets a deduplication scan count as a check, because it compares the same ends. The returned function
// takes the result, with the mutex held. A topic that has come under suspicion in between is still checked.
func (c *prechecker) beginScan() func(*dedup.Tail) {
	c.mu.Lock()
	defer c.mu.Unlock()
	began, rounds := time.Now(), make(map[*topic]int, len(c.topics))
	for _, t := range c.topics {
		rounds[t] = t.precheck.round
	}
	return func(tail *dedup.Tail) {
		if len(tail.Lost) > 0 || len(tail.Skipped) > 0 {
			return
		}
		for p := range tail.Ends {
			t := c.topics[p.Topic]
			if round, known := rounds[t]; known && round == t.precheck.round {
				t.precheck.intactAt = began
			}
		}
	}
}

// requireIfIdle is called before a lane is offered. The mutex is held.
func (c *prechecker) requireIfIdle(t *topic) {
	if c.losses.holds.on && !t.precheck.due && time.Since(t.precheck.intactAt) > precheckIdle {
		c.require(t)
	}
}

// changed reports whether an answer has other partitions or leader epochs than the last one.
func (t *topic) changed(partitions []metadata.ResponsePartition) bool {
	return len(partitions) != len(t.lanes) || slices.ContainsFunc(partitions, func(p metadata.ResponsePartition) bool {
		epoch, known := t.epochs[p.PartitionIndex]
		return p.ErrorCode == 0 && (!known || epoch != p.LeaderEpoch)
	})
}

// attempt queries the ends of the waiting topics once, and reports whether another attempt is needed.
func (c *prechecker) attempt(ctx context.Context) (again bool) {
	type attempt struct {
		round int
		had   map[Partition]int64
	}
	attempts := make(map[*topic]attempt)
	var partitions []Partition
	c.mu.Lock()
	for _, t := range c.topics {
		if !t.precheck.due || t.unknown || t.hold != nil || !t.waits() {
			continue // whatever ends that offers the lanes again
		}
		had := c.progress.knownEnds(t)
		if len(had) == 0 {
			c.finish(t)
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
	c.mu.Unlock()
	if len(attempts) == 0 {
		return false
	}
	// A broker that hangs must not delay the partitions of the others for long.
	call, cancel := context.WithTimeout(ctx, c.client.Timeout.Allowed()/10)
	defer cancel()
	ends, _ := c.client.ListOffsets(call, partitions, client.Latest) // after an error no partition has answered
	c.mu.Lock()
	defer c.mu.Unlock()
	for t, a := range attempts {
		if t.precheck.round == a.round {
			c.evaluate(t, a.had, ends)
		}
		again = again || t.precheck.due
	}
	return again
}

// evaluate ends a check if it can. One partition that has its records shows that the topic is the same one.
// A partition that ends too early is doubted for a while, because its leader may be new. If no partition
// answers for as long, the records are sent unchecked (I10). The mutex is held.
func (c *prechecker) evaluate(t *topic, had map[Partition]int64, ends map[client.Partition]client.Offset) {
	state, intact, short := &t.precheck, false, make(map[Partition]int64)
	for p, end := range had {
		switch now, answered := ends[p]; {
		case !answered || c.progress.registered[p] != end: // a batch or another check has told meanwhile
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
		if intact || time.Since(state.asked) > dedup.MetadataGrace && (state.short.IsZero() || time.Since(state.short) > lostWithin) {
			c.finish(t)
		}
	case state.short.IsZero():
		state.short = time.Now()
	case time.Since(state.short) > dedup.MetadataGrace:
		for p, end := range short {
			c.losses.onTruncated(p, end)
		}
		c.finish(t)
	}
}

// finish lets a topic's lanes send again, unless a loss blocks them. The mutex is held.
func (c *prechecker) finish(t *topic) {
	t.precheck = precheck{round: t.precheck.round, intactAt: time.Now()}
	c.resume(t)
}
