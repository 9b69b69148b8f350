package recovercmd

import (
	"context"
	"errors"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/source/topology"
	"github.com/walpost/walpost/sink"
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

// ruleOutClone returns nil only if Kafka has confirmed that no relay of this database streams from another server. It
// marks a clone in its checkpoint, because the original's relay is invisible during its next restart.
func (a *Automatic) ruleOutClone(ctx context.Context, r *recovering, last *checkpoint.Checkpoint) error {
	if err := relay.InDoubt(last); err != nil {
		return err
	}
	server, serving, err := r.findOtherRelay(ctx, last)
	if err != nil || server == "" {
		a.otherRelaySince = time.Time{}
		return err
	}
	if a.otherRelaySince.IsZero() {
		a.otherRelaySince = time.Now()
	}
	clone := relay.StreamsFrom(server)
	if !serving && time.Since(a.otherRelaySince) < relay.ClonePatience { // that relay may not have noticed the failover yet
		return &Postponed{health.Clone, clone}
	}
	store := checkpoint.NewStore(r.Conn.Config(), r.Config.Postgres.Slot, r.Application)
	defer store.Close(ctx)
	if err := store.Doubt(ctx, clone.Error()); err != nil {
		return err
	}
	return clone
}

// findOtherRelay is topology.FindOtherRelay for the slot's server. Its error is *Postponed while Kafka is unreachable.
func (r *recovering) findOtherRelay(ctx context.Context, last *checkpoint.Checkpoint) (server string, serving bool, err error) {
	here, err := pg.Identify(ctx, r.SlotConn.PgConn())
	if err != nil {
		return "", false, err
	}
	if here == nil || here.Started == "" {
		return "", false, errors.New("cannot check for a clone: PostgreSQL does not report its start time")
	}
	kafka, err := r.KafkaReader()
	if err != nil {
		return "", false, err
	}
	defer kafka.CloseIdle()
	name := r.Config.Postgres.Slot
	group := topology.Group(last.SystemID, last.DatabaseID, last.Installation, name)
	if server, serving, err = topology.FindOtherRelay(ctx, kafka, group, here, name); err == nil {
		return server, serving, nil
	}
	cause, hint := kafka.ExplainGroupError(ctx, group, err)
	failed := problem.New("Kafka has not answered the check for clones: "+cause, hint)
	if sink.IsPassing(err) {
		return "", false, &Postponed{health.KafkaUnreachable, failed}
	}
	return "", false, failed
}
