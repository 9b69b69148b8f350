package outboxkafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
)

// newClient returns a client with the dialer's settings, and the function that closes its connections.
func (r *Runner) newClient() (*kafka.Client, func()) {
	d := r.opt.Dialer
	dial := d.DialFunc
	if dial == nil {
		dial = (&net.Dialer{Timeout: d.Timeout, KeepAlive: d.KeepAlive, LocalAddr: d.LocalAddr, FallbackDelay: d.FallbackDelay}).DialContext
	}
	transport := &kafka.Transport{
		Dial: dial, DialTimeout: cmp.Or(d.Timeout, 10*time.Second), ClientID: d.ClientID, TLS: d.TLS, SASL: d.SASLMechanism,
		MetadataTTL: 2 * time.Second, MetadataTopics: r.opt.Topics,
	}
	return &kafka.Client{Addr: kafka.TCP(r.opt.Brokers...), Transport: transport}, transport.CloseIdleConnections
}

// awaitTopics waits until at least one topic exists, and sets partitionCounts. Counting
// before the join ensures that every change which the group's leader misses is noticed later.
func (r *Runner) awaitTopics(ctx context.Context) error {
	var reported []string
	for wait := newBackoff(); ; {
		counts, err := r.countPartitions(ctx, r.client)
		if ctx.Err() != nil {
			return nil
		}
		if refusal := r.refusal("list partitions", err); refusal != nil {
			return refusal
		}
		if r.noteJoinStep(err) {
			r.log.WarnContext(ctx, "no broker is reachable", "err", err)
		}
		missing := slices.DeleteFunc(slices.Clone(r.opt.Topics), func(topic string) bool { return counts[topic] > 0 })
		if err == nil && !slices.Equal(missing, reported) && len(missing) > 0 {
			r.log.WarnContext(ctx, "topics do not exist yet", "topics", missing)
			reported = missing
		}
		if len(counts) > 0 {
			r.partitionCounts = counts
			return nil
		}
		sleep(ctx, wait.next())
	}
}

// countPartitions returns the number of partitions of each topic that exists.
func (r *Runner) countPartitions(ctx context.Context, client *kafka.Client) (map[string]int, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	response, err := client.Metadata(ctx, &kafka.MetadataRequest{Topics: r.opt.Topics})
	if err != nil {
		return nil, err
	}
	counts := map[string]int{}
	for _, t := range response.Topics {
		switch {
		case t.Error == nil && len(t.Partitions) > 0:
			counts[t.Name] = len(t.Partitions)
		case t.Error != nil && !errors.Is(t.Error, kafka.UnknownTopicOrPartition):
			return nil, fmt.Errorf("topic %q: %w", t.Name, t.Error)
		}
	}
	return counts, nil
}

// refreshPartitionCounts updates partitionCounts if a broker answers quickly, and reports whether they changed.
func (r *Runner) refreshPartitionCounts(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	counts, err := r.countPartitions(ctx, r.client)
	if err != nil || maps.Equal(counts, r.partitionCounts) {
		return false
	}
	r.log.InfoContext(ctx, "topic partition counts changed", "before", r.partitionCounts, "now", counts)
	r.partitionCounts = counts
	return true
}

// existingTopics returns the topics to subscribe to. kafka-go assigns nothing while a subscribed topic is missing.
func (r *Runner) existingTopics() []string { return slices.Sorted(maps.Keys(r.partitionCounts)) }
