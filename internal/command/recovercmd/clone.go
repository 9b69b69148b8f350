package recovercmd

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/source/topology"
)

// findCloneTimeout bounds how long the check for clones delays a refusal.
const findCloneTimeout = 10 * time.Second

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
	return cmp.Or(r.markClone(ctx, &a.clones, other), err)
}

// FindClone returns the error of a clone, or nil, for a start that was refused before a relay could check that. The
// error is *Postponed while a failover can explain the other relay. If the check fails, the refusal stands.
func FindClone(ctx context.Context, app *command.App, cfg *config.Config, judge *relay.CloneJudge) (clone error) {
	if cfg.Sink != config.SinkKafka {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, findCloneTimeout)
	defer cancel()
	_ = app.Run(ctx, cfg, command.Spec{Purpose: "clones", Server: command.SlotAndPrimary}, func(s *command.Session) error {
		last, err := s.Checkpoint(ctx)
		clone = relay.InDoubt(last)
		if last == nil || clone != nil {
			return err
		}
		r := &recovering{Session: s, info: s.SlotInfo}
		other, err := r.findOtherRelay(ctx, last)
		if !other.Serving { // with a standby on either side, the DSN may merely name the wrong host
			other = relay.OtherRelay{}
		}
		clone = r.markClone(ctx, judge, other)
		return err
	})
	return clone
}

// markClone returns the judge's error, and records a final one in the checkpoint.
func (r *recovering) markClone(ctx context.Context, judge *relay.CloneJudge, other relay.OtherRelay) error {
	final, clone := judge.Judge(time.Now(), other)
	if clone == nil {
		return nil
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
	if client.IsPassing(err) {
		return relay.OtherRelay{}, &Postponed{health.KafkaUnreachable, failed}
	}
	return relay.OtherRelay{}, failed
}
