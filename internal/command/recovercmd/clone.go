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
	other, err := r.findOtherRelay(ctx, last)
	final, clone := a.clones.Judge(time.Now(), other)
	if clone == nil {
		return err
	}
	if !final {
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
func (r *recovering) findOtherRelay(ctx context.Context, last *checkpoint.Checkpoint) (relay.OtherRelay, error) {
	here, err := pg.Identify(ctx, r.SlotConn.PgConn())
	if err != nil {
		return relay.OtherRelay{}, err
	}
	if here == nil || here.Started == "" {
		return relay.OtherRelay{}, errors.New("cannot check for a clone: PostgreSQL does not report its start time")
	}
	kafka, err := r.KafkaReader()
	if err != nil {
		return relay.OtherRelay{}, err
	}
	defer kafka.CloseIdle()
	name := r.Config.Postgres.Slot
	group := topology.Group(last.SystemID, last.DatabaseID, last.Installation, name)
	server, serving, err := topology.FindOtherRelay(ctx, kafka, group, here, name)
	if err == nil {
		return relay.OtherRelay{Server: server, Serving: serving, Promoted: relay.IsPromoted(last, r.info.SystemID, here.Timeline)}, nil
	}
	cause, hint := kafka.ExplainGroupError(ctx, group, err)
	failed := problem.New("Kafka has not answered the check for clones: "+cause, hint)
	if sink.IsPassing(err) {
		return relay.OtherRelay{}, &Postponed{health.KafkaUnreachable, failed}
	}
	return relay.OtherRelay{}, failed
}
