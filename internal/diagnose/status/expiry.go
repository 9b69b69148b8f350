package status

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/health"
)

// expiryPatience bounds the requests for topic settings and certificates while a person waits.
const expiryPatience = 2 * time.Second

// keptTopicsSQL returns the topics that a relay has seen with neither compaction nor a short retention.
const keptTopicsSQL = `
select distinct substr(name, length($2::text) + 1) from walpost.operator_log, unnest(arguments) name
 where slot = $1 and command = 'walpost run' and starts_with(name, $2)`

// checkExpiry finds certificates near their end, and topics that discard events.
func (g *Gatherer) checkExpiry(ctx context.Context, conn *pgx.Conn, f *diagnose.Facts) {
	server, own := pg.Certificates(conn)
	f.NoteExpiry(health.Postgres, diagnose.RenewServer, server...)
	f.NoteExpiry(health.Postgres, diagnose.RenewClient, own...)
	if f.Kafka.At.IsZero() || f.Kafka.Err != nil {
		return
	}
	kafka, err := connection.KafkaClient(g.Config, g.ReadFile, "status")
	if err != nil {
		return // the probe reports that
	}
	defer kafka.CloseIdle()
	topics, _ := checkpoint.WrittenTopics(ctx, conn, f.Name) // queryStore reports tables that cannot be read
	rows, _ := conn.Query(ctx, keptTopicsSQL, f.Name, stored.KeptEventsPrefix)
	kept, _ := pgx.CollectRows(rows, pgx.RowTo[string])
	if q := f.Quarantine; q != nil {
		for _, r := range diagnose.GroupQuarantine(q) {
			if r.Topic != "" && !slices.Contains(topics, r.Topic) {
				topics = append(topics, r.Topic)
			}
		}
	}
	patience := expiryPatience
	if g.surveying {
		patience = surveyTimeout / 4
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	f.Topics, _ = kafka.TopicSettings(ctx, topics) // some services do not implement the request
	f.AddLossyTopics(g.Config.Topics.Lossy, func(topic string) bool { return slices.Contains(kept, topic) }, kafka.ToolFlags())
	brokers, _ := kafka.BrokerCertificates(ctx)
	f.NoteExpiry(health.Kafka, diagnose.RenewBroker, brokers...)
	if certificate, _ := kafka.Certificate(); certificate != nil { // the relay reports an invalid one
		f.NoteExpiry(health.Kafka, diagnose.RenewKafkaClient, certificate)
	}
}
