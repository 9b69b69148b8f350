package sink

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// ErrNoTopic says that a topic to be read does not exist.
var ErrNoTopic = errors.New("the topic does not exist")

// LastValues reads a compacted topic, such as Kafka Connect's offsets, up to its
// present end, and gives the last value of every key that keep wants; nil is one
// that was deleted. Only those are held in memory. Of opt it uses what says how to
// connect. It tries again after passing failures, as Scan does. A record of a
// transaction that was aborted counts like any other.
func LastValues(ctx context.Context, opt Options, topic string, keep func(key []byte) bool) (map[string][]byte, error) {
	opt.Acked = func([]Ack) {}
	k, err := New(opt)
	if err != nil {
		return nil, err
	}
	defer k.transport.CloseIdleConnections()
	l := &topicReader{k: k, topic: topic, keep: keep}
	ends, err := l.ends(ctx)
	if err != nil {
		return nil, fmt.Errorf("read topic %q: %w", topic, err)
	}
	values := make(map[string][]byte)
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(tailParallel)
	for p, b := range ends {
		group.Go(func() error {
			found, err := l.partition(ctx, p, b)
			if err != nil {
				return fmt.Errorf("read topic %q, partition %d: %w", topic, p.Number, err)
			}
			// A key is in one partition only, unless the topic was given more.
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(values, found)
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return values, nil
}

type topicReader struct {
	k     *Kafka
	topic string
	keep  func(key []byte) bool
}

// unreadableError says that the principal may not read a topic.
type unreadableError struct{ error }

func (e unreadableError) Unwrap() error { return e.error }

// Hint says what to do.
func (unreadableError) Hint() string {
	return "grant READ on the topic to the principal, or log in as one that has it (kafka.sasl)"
}

// StalledError ends the reading of topics: a failure that should pass has lasted longer than a
// change of leaders takes.
type StalledError struct{ err error }

func (e *StalledError) Error() string { return errorText(e.err) }

// Unwrap gives the cause.
func (e *StalledError) Unwrap() error { return e.err }

// Hint says what to do.
func (e *StalledError) Hint() string {
	return strings.TrimPrefix(classify(e.err).hint, "nothing, unless it lasts: then ")
}

// again repeats a call while its failure passes and ctx lasts; the error is the
// call's own, or a StalledError. It waits for a quota as long as that takes: the reading goes on then.
func (l *topicReader) again(ctx context.Context, call func(context.Context) error) error {
	var failed time.Time
	for attempt := 1; ; attempt++ {
		err := l.k.responseTimeout.AskSeveral(ctx, call)
		if errors.Is(err, kafka.TopicAuthorizationFailed) {
			return unreadableError{err}
		}
		if err == nil || errors.Is(err, ErrNoTopic) || classify(err).class != Passing {
			return err
		}
		switch _, quota := errors.AsType[*quotaError](err); {
		case quota:
			failed = time.Time{}
		case failed.IsZero():
			failed = time.Now()
		case time.Since(failed) > l.k.timing.protect:
			return &StalledError{err}
		}
		if retry.Wait(ctx, pause(err, l.k.timing.backoff(Passing, attempt))) != nil {
			return err
		}
	}
}

func (l *topicReader) ends(ctx context.Context) (map[Partition]bounds, error) {
	var found map[Partition]bounds
	err := l.again(ctx, func(call context.Context) error {
		cluster, err := l.k.metadata(call, []string{l.topic})
		if err != nil {
			return err
		}
		var asked []Partition
		for _, t := range cluster.Topics {
			switch err := kafka.Error(t.ErrorCode); {
			case errors.Is(err, kafka.UnknownTopicOrPartition):
				return ErrNoTopic
			case err != 0:
				return err
			}
			for _, p := range t.Partitions {
				asked = append(asked, Partition{l.topic, p.PartitionIndex})
			}
		}
		if len(asked) == 0 {
			return ErrNoTopic
		}
		found, err = l.k.allBounds(call, asked)
		return err
	})
	return found, err
}

func (l *topicReader) partition(ctx context.Context, p Partition, b bounds) (map[string][]byte, error) {
	found := make(map[string][]byte)
	at := &ledPartition{Partition: p, leader: b.leader}
	for from := b.First; from < b.Last; {
		err := l.again(ctx, func(call context.Context) error {
			next, err := l.fetch(call, at, from, found)
			if err == nil {
				from = next
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// fetch reads one answer and returns the offset after it.
func (l *topicReader) fetch(ctx context.Context, p *ledPartition, from int64, into map[string][]byte) (int64, error) {
	return l.k.fetch(ctx, p, from, func(r *codec.Record) error {
		if r.Marker == codec.NoMarker && r.Key != nil && l.keep(r.Key) {
			into[string(r.Key)] = bytes.Clone(r.Value)
		}
		return nil
	})
}
