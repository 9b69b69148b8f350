package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/retention"
	"github.com/walpost/walpost/internal/wire"
)

// askingRelayOrKafka asks the relay at admin.listen, at most once a second: a sweep makes hundreds of deletions in that time.
// Where no relay answers at the start, Kafka is asked once. A topic may have been deleted while no relay ran (I9).
func (a *app) askingRelayOrKafka(ctx context.Context, conn *pgx.Conn, cfg *config.Config) func() retention.Live {
	var ofKafka retention.Live
	relay, at := askInstance(ctx, cfg.Admin.Listen, cfg.Postgres.Slot), time.Now()
	if relay == nil {
		var err error
		if ofKafka, err = a.lossesInKafka(ctx, conn, cfg); err != nil {
			cli.PrintNote(a.stderr, "no relay answers at admin.listen, and it is not checked whether the topics still have their records: "+err.Error())
		}
	}
	return func() retention.Live {
		if time.Since(at) >= time.Second {
			relay, at = askInstance(ctx, cfg.Admin.Listen, cfg.Postgres.Slot), time.Now()
		}
		live := wire.LiveOf(relay)
		live.Missing, live.Lost = append(live.Missing, ofKafka.Missing...), ofKafka.Lost
		return live
	}
}

// lossesInKafka compares Kafka with the checkpoint, as a relay does at its start. With an error it gives what it has found until then.
func (a *app) lossesInKafka(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (found retention.Live, err error) {
	left, err := checkpoint.Read(ctx, conn, cfg.Postgres.Slot)
	if errors.Is(err, checkpoint.ErrNoStore) { // the sweep says that
		return found, nil
	}
	if left == nil {
		return found, err
	}
	had, topics := hadRecords(left), make(map[string]bool)
	if len(had) == 0 || slices.ContainsFunc(left.Gaps, func(g checkpoint.Gap) bool { return g.Reason == checkpoint.KafkaLost }) {
		return found, nil // such a gap keeps all rows
	}
	if len(cfg.Kafka.Brokers) == 0 {
		return found, errors.New("kafka.brokers is not set")
	}
	kafka, err := a.kafkaToAsk(cfg)
	if err != nil {
		return found, err
	}
	defer kafka.CloseIdle()
	if err := kafka.Reach(ctx, kafkaPatience); err != nil {
		return found, err
	}
	ctx, cancel := context.WithTimeout(ctx, publishPatience)
	defer cancel()
	switch cluster, err := kafka.ClusterID(ctx); {
	case err != nil:
		return found, err
	case left.KafkaCluster != "" && cluster != left.KafkaCluster:
		return found, fmt.Errorf("the last relay published to the Kafka cluster %s, and kafka.brokers leads to %s", left.KafkaCluster, cluster)
	}
	for p := range had {
		topics[p.Topic] = true
	}
	if found.Missing, err = kafka.UnknownTopics(ctx, slices.Sorted(maps.Keys(topics))); err != nil {
		return found, err
	}
	ids, err := kafka.TopicIDs(ctx, slices.Collect(maps.Keys(left.TopicIDs)))
	if err != nil {
		return found, err
	}
	for name, id := range ids {
		if id != left.TopicIDs[name] {
			found.Lost = name
			return found, nil
		}
	}
	short, err := kafka.Lacks(ctx, had)
	if short != nil {
		found.Lost = short.Topic
	}
	return found, err
}
