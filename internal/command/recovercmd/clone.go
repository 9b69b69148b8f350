package recovercmd

import (
	"context"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/source/topology"
)

// refuseClone is an error if a relay has marked the database as a possible clone, or if the original's relay is
// streaming from another server. A clone has no slot, so this comes before any advice on a missing slot.
func refuseClone(ctx context.Context, s *command.Session) error {
	last, err := s.Checkpoint(ctx)
	if err != nil {
		return err
	}
	clone := relay.InDoubt(last)
	if clone == nil && last != nil && s.Config.Sink == config.SinkKafka && len(s.Config.Kafka.Brokers) > 0 {
		kafka, err := s.KafkaReader()
		if err != nil {
			return err
		}
		defer kafka.CloseIdle()
		clone = topology.RefuseCopy(ctx, kafka, s.Conn, s.Config.Postgres.Slot, last)
	}
	if clone != nil {
		return &problem.Error{Code: cli.Decision, Err: clone}
	}
	return nil
}
