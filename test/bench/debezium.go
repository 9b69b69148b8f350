package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/walpost/walpost/internal/testkit/debezium"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// debeziumVersion is the release that startDebezium runs.
const debeziumVersion = "3.7.1.Final"

// smallHeap is the JVM's limit for bySmallHeap. It is the size at which Kafka Connect's start script lets the heap begin.
const smallHeap = "256m"

// tuned is what raises Debezium's rate and lowers its latency.
func tuned() map[string]string {
	return map[string]string{
		"max.batch.size": "16384", "max.queue.size": "65536", "poll.interval.ms": "10",
		"producer.override.linger.ms": "5", "producer.override.batch.size": "524288",
		"producer.override.buffer.memory": "134217728", "producer.override.enable.idempotence": "true",
		"producer.override.max.in.flight.requests.per.connection": "5",
	}
}

// connector routes the bench's table, in the columns that walpost's init gives
// it, into one topic.
func (r *rig) connector(slotName, topicName string, more map[string]string) (map[string]string, error) {
	config, err := debezium.Outbox(r.pg.DSN(database), slotName, publication, "public.outbox_events")
	if err != nil {
		return nil, err
	}
	maps.Copy(config, map[string]string{
		"transforms.outbox.table.field.event.id":              "event_id",
		"transforms.outbox.table.field.event.key":             "aggregate_id",
		"transforms.outbox.table.field.event.payload":         "payload",
		"transforms.outbox.route.by.field":                    "aggregate_type",
		"transforms.outbox.route.topic.replacement":           topicName,
		"transforms.outbox.table.fields.additional.placement": "event_type:header:eventType",
	})
	maps.Copy(config, more)
	return config, nil
}

// startDebezium starts a Connect worker with one connector, and notes the version for the report.
// An empty heap is Kafka Connect's default of 2 GB.
func (r *rig) startDebezium(ctx context.Context, name, heap string, config map[string]string) (*debezium.Process, error) {
	r.machine.Debezium = debeziumVersion
	return debezium.Start(ctx, debezium.Options{
		Name:      name,
		Connector: config,
		Brokers:   r.offsets.brokers,
		Version:   debeziumVersion,
		Heap:      heap,
		Worker:    map[string]string{"connector.client.config.override.policy": "All"},
		Log:       r.say,
	})
}

// drainDebezium runs a Connect worker with one connector. Its CPU and memory are
// those of the JVM from its launch to the last record; the time that a JVM takes
// to start is in the whole rate, not in the rate from the first record to the
// last.
func (r *rig) drainDebezium(ctx context.Context, j job, d *Drain, more map[string]string) error {
	name := "bench." + j.slot
	if err := r.offsets.create(ctx, topic.Spec{Name: name, Partitions: partitions}); err != nil {
		return err
	}
	config, err := r.connector(j.slot, name, more)
	if err != nil {
		return err
	}
	heap := ""
	if j.consumer == bySmallHeap {
		heap = smallHeap
	}
	p, err := r.startDebezium(ctx, j.slot, heap, config)
	if err != nil {
		return err
	}
	err = func() error {
		if d.Start, err = launchTime(p.PID()); err != nil { // after any download of its jars
			return err
		}
		sender := r.watchSender(ctx, j.slot)
		defer sender.seconds()
		if d.First, err = r.offsets.await(ctx, name, 1, nil, 3*time.Millisecond); err != nil {
			return fmt.Errorf("%w\n%s", err, p.LogTail())
		}
		if d.Last, err = r.offsets.await(ctx, name, int64(j.rows), nil, 5*time.Millisecond); err != nil {
			return fmt.Errorf("%w\n%s", err, p.LogTail())
		}
		d.WalSender = sender.seconds()
		if d.CPU, err = cpuOf(p.PID()); err != nil {
			return err
		}
		d.Peak, err = peakMemory(p.PID())
		return err
	}()
	if err = errors.Join(err, p.Close()); err != nil {
		return err
	}
	return r.finishTopic(ctx, name, j.rows)
}
