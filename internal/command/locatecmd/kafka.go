package locatecmd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/sink"
)

// readKafka reads the partitions of the expected keys, and then the others if a record was not there.
func (s *search) readKafka(ctx context.Context, session *command.Session) error {
	kafka, err := session.TopicReader("locate")
	if err != nil {
		return err
	}
	defer kafka.CloseIdle()
	if _, err := kafka.Reach(ctx, command.PublishPatience); err != nil {
		return err
	}
	if len(s.keys) == 0 && s.Event == "" {
		s.keys[s.Aggregate.ID] = true
	}
	read := coverage{from: s.From, timed: session.Outbox.Timed, partitioner: codec.Partitioner(session.Config.Kafka.Partitioner)}
	opt := dedup.ScanOptions{
		From:   s.From,
		Topics: func(name string) bool { return s.topics[name] || !s.routed && session.Outbox.Topics(name) },
		Skip: func(p dedup.Partition, count int) bool {
			for key := range s.keys {
				if read.partitioner.Partition([]byte(key), count) == p.Number {
					return false
				}
			}
			return true
		},
	}
	read.spans, err = s.scan(ctx, kafka, opt, s.addRecord)
	if err != nil {
		return err
	}
	if len(s.events) == 0 || slices.ContainsFunc(s.events, (*event).lacksRecord) {
		opt.Skip = func(p dedup.Partition, _ int) bool { return read.spans[p] != nil }
		others, err := s.scan(ctx, kafka, opt, s.addRecord)
		if err != nil {
			return err
		}
		maps.Copy(read.spans, others)
	}
	s.searched = append(s.searched, describeScan(s.topics, read.spans)...)
	return s.explainAbsences(ctx, kafka, read)
}

// explainAbsences notes why the scan may have missed the records that it has not found.
func (s *search) explainAbsences(ctx context.Context, kafka *dedup.Reader, read coverage) error {
	ctx, cancel := context.WithTimeout(ctx, command.PublishPatience)
	defer cancel()
	topics, err := kafka.DescribeTopics(ctx, slices.Collect(maps.Keys(s.topics)))
	if err != nil {
		return kafka.Explain(err)
	}
	for name, topic := range topics {
		if topic.Hidden {
			return fmt.Errorf("this principal has no ACL to describe topic %s", name)
		}
	}
	for _, e := range s.events {
		if e.lacksRecord() {
			e.doubt = cmp.Or(e.doubt, read.doubt(e, topics[e.Topic], time.Now()))
		}
	}
	return nil
}

// scan passes the records of some partitions to each, one at a time.
func (s *search) scan(ctx context.Context, kafka *dedup.Reader, opt dedup.ScanOptions, each func(*dedup.Record) error) (map[dedup.Partition]*dedup.Span, error) {
	progress := cli.NewProgress(s.app.Stderr, nil)
	defer progress.End()
	opt.Show = func(done, of int64) { progress.Show("records read", done, of) }
	var mu sync.Mutex
	return kafka.Scan(ctx, opt, func(records []dedup.Record) error {
		mu.Lock()
		defer mu.Unlock()
		for i := range records {
			if err := each(&records[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

// addRecord notes the first record of a selected event.
func (s *search) addRecord(r *dedup.Record) error {
	headers := r.Headers
	id := route.EventID(s.translator, headers)
	mayHaveKey := s.Event == "" && (s.keys[string(r.Key)] || bytes.Contains(r.Key, []byte(s.Aggregate.ID)))
	if id == "" || !strings.EqualFold(id, s.Event) && s.byID[id] == nil && !mayHaveKey { // most records are not worth parsing
		return nil
	}
	seen := s.newEvent(id, &sink.Record{Topic: r.Topic, Partition: r.Partition, Key: r.Key, Headers: headers, Time: r.Time})
	seen.Offset = r.Offset
	seen.inKafka = true
	known := s.known(seen)
	if len(known) == 0 && s.selects(seen) {
		return s.add(seen)
	}
	for _, e := range known {
		if !e.inKafka {
			e.Message = seen.Message
			e.written = cmp.Or(e.written, r.Time)
			e.inKafka = true
			e.invalid = false
		}
	}
	return nil
}

// describeScan names each expected or read topic, with the number of partitions that were read.
func describeScan(expected map[string]bool, spans map[dedup.Partition]*dedup.Span) (topics []string) {
	partitions := map[string]int{}
	for name := range expected {
		partitions[name] = 0
	}
	for p := range spans {
		partitions[p.Topic]++
	}
	if len(partitions) == 0 {
		return []string{"Kafka (no matching topic)"}
	}
	for _, name := range slices.Sorted(maps.Keys(partitions)) {
		extent := "not found"
		if partitions[name] > 0 {
			extent = words.Plural(partitions[name], "partition")
		}
		topics = append(topics, fmt.Sprintf("topic %s (%s)", name, extent))
	}
	return topics
}

// coverage is the part of Kafka that was read.
type coverage struct {
	from        time.Time
	spans       map[dedup.Partition]*dedup.Span
	partitioner codec.Partitioner
	timed       bool // no record's timestamp is older than its commit
}

// doubt returns why an event may have been published although no record was found, or "" if the scan rules that out.
func (c coverage) doubt(e *event, topic dedup.TopicInfo, now time.Time) string {
	if topic.Compacted {
		return "the topic is compacted"
	}
	if topic.Unknown != nil {
		return "the topic may be compacted: " + topic.Unknown.Error()
	}
	dated := !e.written.IsZero()
	retained := dated && !topic.Bounded && (topic.Keeps == 0 || now.Sub(e.Time) < topic.Keeps)
	var tooLarge, expired, older bool
	for p, span := range c.spans {
		if p.Topic != e.Topic {
			continue
		}
		// Another partition matters too, because the topic may have had fewer.
		home := p.Number == e.Partition || p.Number == c.partitioner.Partition(e.Key, span.Count)
		beginsEarlier := c.timed && !span.First.IsZero() && span.First.Before(e.written.Truncate(time.Millisecond))
		tooLarge = tooLarge || span.Larger > 0
		expired = expired || span.Cut && !beginsEarlier && (home || !retained)
		older = older || !span.Whole && (!dated || e.Time.Before(c.from))
	}
	switch {
	case expired:
		return "its record may have expired"
	case older:
		return "its record may be older than --from"
	case tooLarge:
		return "the topic has records that are too large to read"
	}
	return ""
}
