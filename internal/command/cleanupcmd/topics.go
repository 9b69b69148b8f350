package cleanupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/internal/source/cleanup"
)

// Before cleanup deletes rows, it asks the relay or Kafka whether the topics still have their records.

var errNoBrokers = errors.New("kafka.brokers is not set")

// askingRelayOrKafka asks the relay at admin.listen, at most once a second: a sweep makes hundreds of deletions in that time.
// Where no relay of this database answers at the start, Kafka is asked once. A topic may have been deleted while no relay ran (I9).
// plan is set if nothing will be deleted, which needs no brokers.
func askingRelayOrKafka(ctx context.Context, s *command.Session, plan bool) func() retention.Live {
	var ofKafka retention.Live
	relay, at := status.AskInstance(ctx, s.Config.Admin.Listen, s.Config.Postgres.Slot), time.Now()
	if relay == nil || !hasSession(ctx, s.Conn, relay) { // what another relay says can only keep more rows
		var err error
		ofKafka, err = lossesInKafka(ctx, s)
		if plan && errors.Is(err, errNoBrokers) {
			s.Note("this plan has not checked the topics: to delete rows, cleanup needs kafka.brokers or a relay at admin.listen")
		} else if err != nil {
			ofKafka.Unknown = err.Error()
		}
	}
	return func() retention.Live {
		if time.Since(at) >= time.Second {
			relay, at = status.AskInstance(ctx, s.Config.Admin.Listen, s.Config.Postgres.Slot), time.Now()
		}
		live := cleanup.LiveOf(relay)
		live.Missing, live.Lost, live.Unknown = append(live.Missing, ofKafka.Missing...), ofKafka.Lost, ofKafka.Unknown
		return live
	}
}

// isRetired reports whether a topic of the checkpoint is excluded by topics.allow, or missing in Kafka. A running relay
// notices a missing topic only after a while, so Kafka is asked too.
func isRetired(ctx context.Context, s *command.Session, topic string) (bool, error) {
	slot := s.Config.Postgres.Slot
	if allow, err := route.NewAllow(s.Config.Topics.Allow); err == nil && !allow.Has(topic) { // Load has checked the patterns
		written, err := checkpoint.WrittenTopics(ctx, s.Conn, slot)
		return slices.Contains(written, topic), err
	}
	deleted, err := retention.HadRecords(ctx, s.Conn, slot, topic, cleanup.LiveOf(status.AskInstance(ctx, s.Config.Admin.Listen, slot)))
	if deleted || err != nil {
		return deleted, err
	}
	ofKafka, err := lossesInKafka(ctx, s)
	if err != nil {
		s.Note("cannot check the topics in Kafka: " + err.Error())
	}
	return retention.HadRecords(ctx, s.Conn, slot, topic, ofKafka)
}

// lossesInKafka compares Kafka with the checkpoint, as a relay does at its start. With an error it gives what it has found until then.
func lossesInKafka(ctx context.Context, s *command.Session) (found retention.Live, err error) {
	left, err := checkpoint.Read(ctx, s.Conn, s.Config.Postgres.Slot)
	if errors.Is(err, checkpoint.ErrNoStore) { // the sweep says that
		return found, nil
	}
	if left == nil {
		return found, err
	}
	had := command.HadRecords(left)
	if len(had) == 0 || slices.ContainsFunc(left.Gaps, func(g checkpoint.Gap) bool { return g.Reason == checkpoint.KafkaLost }) {
		return found, nil // such a gap keeps all rows
	}
	if len(s.Config.Kafka.Brokers) == 0 {
		return found, errNoBrokers
	}
	kafka, err := s.KafkaReader()
	if err != nil {
		return found, err
	}
	defer kafka.CloseIdle()
	switch cluster, err := kafka.Reach(ctx, command.PublishPatience); {
	case err != nil:
		return found, err
	case left.KafkaCluster != "" && cluster != left.KafkaCluster:
		return found, fmt.Errorf("the last relay published to the Kafka cluster %s, but kafka.brokers points to %s", left.KafkaCluster, cluster)
	}
	ctx, cancel := context.WithTimeout(ctx, command.PublishPatience)
	defer cancel()
	if found.Missing, err = kafka.UnknownTopics(ctx, command.TopicsOf(had)); err != nil {
		return found, command.KafkaStep(kafka, "list the topics", err)
	}
	found.Lost, err = command.LostTopic(ctx, kafka, had, left.TopicIDs)
	return found, command.KafkaStep(kafka, "read the topics' offsets", err)
}

// hasSession reports whether the relay with this status is connected to this database. The relay of another
// database, or of a clone, can have the same slot name and address.
func hasSession(ctx context.Context, conn *pgx.Conn, s *diagnose.Status) (has bool) {
	// The server cuts a long name off. Without the instance it tells nothing.
	const sql = `select exists (select from pg_stat_activity where datname = current_database() and split_part(application_name, '@', 1) = $1::text)`
	return conn.QueryRow(ctx, sql, "walpost/"+s.Slot.Name+"/"+s.Instance).Scan(&has) == nil && has
}
