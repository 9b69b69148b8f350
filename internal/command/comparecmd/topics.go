package comparecmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

const (
	// clockSkew is how long before an event's commit its topic is read.
	clockSkew = time.Minute
	// minRecords of each partition are read whatever their timestamps, which may come from a column that the file omits.
	minRecords = 1000
	// searchTime limits one search of the other topics.
	searchTime = 5 * time.Second
)

// errNoEvents ends the search of a topic whose records have no event ids.
var errNoEvents = errors.New("the topic has no events")

// offerFunc pairs a record, which has that event id or none, with one of the window's events.
type offerFunc func(id string, r *dedup.Record)

// pairing is how the other relay's records are found.
type pairing struct {
	newPass  func() offerFunc // begins a pass over the topics
	buffered int64            // how many of a partition's newest records are read, whatever their timestamps
	needsIDs bool             // a topic whose records have no event ids is not the relay's
}

// topics offers the records at the topics' ends to the window.
type topics struct {
	*comparison
	pairing
	reader     *dedup.Reader
	known      map[string]bool           // the topics that have starts
	starts     map[dedup.Partition]int64 // a partition that was created later has none, and is read whole
	began      time.Time
	nextSearch time.Time
}

func openTopics(ctx context.Context, c *comparison, p pairing) (*topics, error) {
	reader, err := c.TopicReader("compare")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	if _, err := reader.Metadata(ctx, []string{}); err != nil {
		reader.CloseIdle()
		return nil, command.KafkaStep(reader.Client, "read the topics", err)
	}
	return &topics{comparison: c, pairing: p, reader: reader, known: map[string]bool{}, starts: map[dedup.Partition]int64{}, began: time.Now()}, nil
}

// read reads the topics to which walpost would publish the window's events.
func (t *topics) read(ctx context.Context) error {
	t.searchElsewhere(ctx) // first, so that a copy in another topic never stands in for a record that has just arrived
	wanted := map[string]bool{}
	for _, e := range t.window.events {
		if !t.known[e.topic] {
			err := t.findStart(ctx, e)
			if client.IsDenied(err) && e.withheld != nil { // walpost would not use that topic
				e.topic = ""
				continue
			}
			if err != nil {
				return err
			}
		}
		wanted[e.topic] = true
	}
	offsets := maps.Clone(t.starts)
	maps.Copy(offsets, t.window.offsets)
	return t.scan(ctx, t.newPass(), dedup.ScanOptions{Topics: func(name string) bool { return wanted[name] }, Offsets: offsets}, false)
}

// findStart determines where to read the topic whose first event is e.
func (t *topics) findStart(ctx context.Context, e *expected) error {
	if e.topic == "" {
		return nil
	}
	// A scan lists all topics, and Kafka silently omits those without an ACL from that list.
	err := t.reader.Retry(ctx, func(call context.Context) error {
		first := dedup.Partition{Topic: e.topic}
		leaders, err := t.reader.Leaders(call, []dedup.Partition{first})
		if client.IsDenied(leaders.Leaderless[first]) {
			return fmt.Errorf("topic %q: %w", e.topic, leaders.Leaderless[first])
		}
		return err
	})
	if err != nil {
		return err
	}
	since := t.since(e, func(name string) bool { return name == e.topic })
	since.Records = max(since.Records, minRecords)
	starts, err := t.reader.OffsetsSince(ctx, since)
	maps.Copy(t.starts, starts)
	t.known[e.topic] = true
	return err
}

// since returns the part of the topics that can hold e and later events.
func (t *topics) since(e *expected, selected func(string) bool) dedup.Since {
	return dedup.Since{Topics: selected, Time: e.committed.Add(-clockSkew), Records: t.buffered}
}

// searchElsewhere looks for overdue events in all topics, at growing intervals and before they count as absent.
// It ignores errors: the principal need not have access to other topics, and the events then stay without a record.
func (t *topics) searchElsewhere(ctx context.Context) {
	w := t.window
	due := time.Now().After(t.nextSearch)
	i := slices.IndexFunc(w.events, func(e *expected) bool {
		last := e.commit < w.confirmed || e.isRejected() && e.commit <= w.lastPaired
		return e.sought && e.pair == nil && e.id != "" && !e.unselected && w.isOverdue(e) && (due || last)
	})
	if i < 0 {
		return
	}
	t.nextSearch = time.Now().Add(time.Since(t.began))
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	starts, _ := t.reader.OffsetsSince(ctx, t.since(w.events[i], func(string) bool { return true }))
	ends, _ := t.reader.ListOffsets(ctx, slices.Collect(maps.Keys(starts)), client.Latest)
	offer := t.newPass()
	searched := map[string]bool{}
	for p, end := range ends {
		if end.At > starts[p] && !searched[p.Topic] && ctx.Err() == nil {
			searched[p.Topic] = true
			_ = t.scan(ctx, offer, dedup.ScanOptions{Topics: func(name string) bool { return name == p.Topic }, Offsets: starts}, t.needsIDs)
		}
	}
}

// scan passes records to offer. With needIDs, it ends at the first record that has no event id.
func (t *topics) scan(ctx context.Context, offer offerFunc, opt dedup.ScanOptions, needIDs bool) error {
	var mu sync.Mutex
	opt.Partitioner = codec.Partitioner(t.Config.Kafka.Partitioner)
	_, err := t.reader.Scan(ctx, opt, func(records []dedup.Record) error {
		mu.Lock()
		defer mu.Unlock()
		for i := 0; i < len(records) && ctx.Err() == nil; i++ {
			id := t.builder.eventID(records[i].Headers)
			if id == "" && needIDs {
				return errNoEvents
			}
			offer(id, &records[i])
		}
		return ctx.Err()
	})
	return err
}
