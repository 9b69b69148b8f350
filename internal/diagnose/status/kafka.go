package status

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/source/topology"
)

// Kafka is asked for probePatience. If it has neither answered nor failed by then, it gets slowPatience more.
const (
	probePatience = time.Second
	slowPatience  = 4 * time.Second
)

// probe asks Kafka for its metadata, if the configuration names brokers.
func (g *Gatherer) probe(ctx context.Context) diagnose.Probe {
	if len(g.Config.Kafka.Brokers) == 0 || g.Config.Sink != config.SinkKafka {
		return diagnose.Probe{}
	}
	p := diagnose.Probe{At: time.Now(), Brokers: g.Config.Kafka.Brokers}
	kafka, err := connection.KafkaClient(g.Config, g.ReadFile, "status")
	if p.Err = err; err != nil {
		return p
	}
	defer kafka.CloseIdle()
	if g.Instance == nil { // a relay has requested its token already
		kafka.AwaitToken(ctx)
	}
	p.Cluster, p.Err = kafka.Reach(ctx, probePatience)
	if e, ok := errors.AsType[*client.Error](p.Err); ok && e.Pending {
		p.Cluster, p.Err = kafka.Reach(ctx, slowPatience)
	}
	return p
}

// findClone recognizes a clone on which no relay has run yet, by the relay of its original.
func (g *Gatherer) findClone(ctx context.Context, conn *pgx.Conn, left *checkpoint.Checkpoint) error {
	kafka, err := connection.KafkaClient(g.Config, g.ReadFile, "status")
	if err != nil {
		return nil // the probe reports that
	}
	defer kafka.CloseIdle()
	return topology.RefuseCopy(ctx, kafka, conn, g.Config.Postgres.Slot, left)
}
