package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/testkit/proxy"
)

// topicFaults are what else happens in the topics.
func topicFaults() []fault {
	return []fault{
		{"kafka-foreign", "another producer writes records with the ids of events that wait for the relay", relayDomain | kafkaDomain, operated, kafkaForeign},
		{"kafka-compact", "a topic is compacted behind the checkpoint, and the relay is killed", relayDomain | postgresDomain | kafkaDomain, operated, kafkaCompact},
		{"kafka-expired", "the broker forgets transactional ids soon, and an instance freezes that has run for longer", relayDomain | postgresDomain | kafkaDomain, 0, kafkaExpired},
	}
}

// foreignHeader marks the records that are not the relay's.
const foreignHeader = "foreign"

func kafkaForeign(ctx context.Context, b *bench, r *rand.Rand) error {
	b.first.stop(ctx, syscall.SIGTERM)
	var from int64
	err := b.servers.query(ctx, func(db *pgx.Conn) error {
		return db.QueryRow(ctx, `select coalesce(max(seq), 0) from public.outbox_events`).Scan(&from)
	})
	if err != nil {
		return err
	}
	pause(ctx, between(r, 300*time.Millisecond, 2*time.Second))
	waiting := map[string][]kafka.Record{}
	err = b.servers.query(ctx, func(db *pgx.Conn) error {
		clear(waiting)
		rows, err := db.Query(ctx, `select event_id, aggregate_type from public.outbox_events where seq > $1 limit 1000`, from)
		if err != nil {
			return err
		}
		var id uuid.UUID
		var kind string
		_, err = pgx.ForEachRow(rows, []any{&id, &kind}, func() error {
			waiting[kind] = append(waiting[kind], kafka.Record{
				Key: kafka.NewBytes([]byte("foreign")), Value: kafka.NewBytes([]byte(`{"of": "another database"}`)),
				Headers: []kafka.Header{{Key: "id", Value: []byte(id.String())}, {Key: foreignHeader, Value: []byte("yes")}},
			})
			return nil
		})
		return err
	})
	if err != nil {
		return err
	}
	for _, kind := range aggregateTypes {
		if err := b.produce(ctx, topicOf+kind, r.IntN(partitions), waiting[kind]); err != nil {
			return err
		}
	}
	return b.first.start()
}

// produce writes records to a partition, around the relay's lines.
func (b *bench) produce(ctx context.Context, name string, partition int, records []kafka.Record) error {
	if len(records) == 0 {
		return nil
	}
	err := b.ask(ctx, func(client *kafka.Client) error {
		response, err := client.Produce(ctx, &kafka.ProduceRequest{
			Topic: name, Partition: partition, RequiredAcks: kafka.RequireAll, Records: kafka.NewRecordReader(records...),
		})
		if err == nil {
			err = response.Error
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("write foreign records: %w", err)
	}
	b.note("%d foreign records in %s/%d", len(records), name, partition)
	return nil
}

// kafkaCompact lets events through to Kafka, and no confirmation back, until the
// topic is compacted. The writers rest afterwards: a newer event would hide a last
// value that is too old.
func kafkaCompact(ctx context.Context, b *bench, r *rand.Rand) error {
	b.servers.pgLine.StallTo(proxy.ToServer)
	pause(ctx, between(r, 2*time.Second, 3*time.Second)) // the server's patience is 4 s
	b.writers.stop()
	<-b.first.signal(syscall.SIGKILL)
	b.servers.pgLine.Cut()
	b.servers.pgLine.Resume()
	return nil
}

// kafkaExpired is the life of a relay that runs for longer than Kafka remembers an
// unused transactional id: seven days, here some seconds. Then it freezes, another
// one takes over, and it wakes up.
func kafkaExpired(ctx context.Context, b *bench, r *rand.Rand) error {
	if err := b.reconfigure(ctx, forgetful); err != nil {
		return err
	}
	<-b.first.signal(syscall.SIGTERM) // the next process begins to count anew
	began := time.Now()
	if err := b.caughtUp(ctx); err != nil {
		return err
	}
	pause(ctx, min(aWeek, latestFreeze-time.Since(began)))
	err := withSecond(ctx, b, r, func() error {
		for _, line := range b.lines() {
			line.StallTo(proxy.ToServer)
		}
		pause(ctx, 500*time.Millisecond) // events are in flight now
		b.first.signal(syscall.SIGSTOP)
		defer b.first.signal(syscall.SIGCONT)
		for _, line := range b.lines() {
			line.Cut() // no request survives in the line for so long; it is sent again
			line.Resume()
		}
		if err := terminate(ctx, b); err != nil { // the successor comes at once
			return err
		}
		for began := time.Now(); time.Since(began) < 20*time.Second && b.second.ready(ctx).code != http.StatusOK; {
			pause(ctx, 100*time.Millisecond)
		}
		pause(ctx, between(r, 500*time.Millisecond, 2*time.Second))
		b.first.signal(syscall.SIGCONT)
		pause(ctx, between(r, 2*time.Second, 4*time.Second))
		return nil
	})
	return errors.Join(err, b.reconfigure(ctx, map[string]string{"transactional.id.expiration.ms": ""}))
}

// forgetful brokers remember an id for less than aWeek. A relay uses its id 5 to 10 seconds after
// its start, and again 10 to 20 seconds later. So it is remembered for at least 45 seconds. After latestFreeze, its
// successor has 5 seconds to come.
var forgetful = map[string]string{
	"transactional.id.expiration.ms":                             "30000",
	"transaction.remove.expired.transaction.cleanup.interval.ms": "500",
}

const (
	aWeek        = 32 * time.Second
	latestFreeze = 40 * time.Second // after the start of the relay, which may take long to catch up
)

// reconfigure restarts all brokers with other settings.
func (b *bench) reconfigure(ctx context.Context, settings map[string]string) error {
	if err := b.servers.kafka.Configure(settings); err != nil {
		return err
	}
	for i := range b.servers.kafka.Len() {
		if err := restartBroker(ctx, b, i, 0); err != nil {
			return err
		}
	}
	return nil
}
