package recovercmd

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
)

// "walpost kafka-only" lists and closes the events that Kafka has and the database has lost.

// KafkaOnly shows the events, or closes them if there is a reason.
func KafkaOnly(ctx context.Context, a *command.App, reason string, plan bool) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	shares, err := a.SelectShares(ctx, cfg, func(conn *pgx.Conn, share string) (bool, error) {
		list, err := checkpoint.ListKafkaOnly(ctx, conn, share)
		return len(list) > 0, err
	})
	if err != nil {
		return err
	}
	return a.RunShares(ctx, cfg, shares, command.Spec{Purpose: "kafka-only", NeedsStore: true}, func(s *command.Session) error {
		return kafkaOnlyInShare(ctx, s, reason, plan)
	})
}

func kafkaOnlyInShare(ctx context.Context, s *command.Session, reason string, plan bool) error {
	list, err := compareKafkaOnly(ctx, s)
	if err != nil {
		return err
	}
	sum := checkpoint.KafkaOnlySummary{}
	for _, e := range list {
		sum.Events += e.Events
		if e.Uncertain {
			sum.Uncertain += e.Events
		}
	}
	if reason == "" {
		if err := warnOfNoFence(ctx, s); err != nil {
			return err
		}
	}
	uncompared := diagnose.NotCompared(list)
	switch {
	case diagnose.SearchPending(list):
		s.Warn(uncompared, problem.Do("run this again once the relay is running and has logged the end of that check"))
	case uncompared != "" && reason == "":
		s.Warn(uncompared, problem.Do("reconcile these topics yourself if they belong to this outbox, and run %q", walpost.KafkaOnlyClose))
	}
	list = slices.DeleteFunc(list, func(e checkpoint.KafkaOnly) bool { return e.Events == 0 })
	switch {
	case sum.Events == 0 && (reason == "" || uncompared == ""):
		return s.Say("no event is known to be in Kafka only")
	case reason != "":
		op := command.Operation{Reason: reason, OnlyPlan: plan, Plan: []string{fmt.Sprintf("mark %d events that exist only in Kafka as resolved", sum.Events)}}
		return s.Operate(ctx, op, func(ctx context.Context, _ string) (string, error) {
			if err := checkpoint.CloseKafkaOnly(ctx, s.Conn, s.Config.Postgres.Slot, reason); err != nil {
				return "", pg.Describe(err)
			}
			return fmt.Sprintf("%d events marked as resolved: %s", sum.Events, reason), nil
		})
	}
	return printKafkaOnly(s.App, sum, list)
}

// warnOfNoFence warns that the list can be incomplete. Without a fence each relay has its own producer id, and a
// restored checkpoint lacks the newer ones.
func warnOfNoFence(ctx context.Context, s *command.Session) error {
	saved, err := s.Checkpoint(ctx)
	if err != nil || saved == nil {
		return err
	}
	why := client.WhyNoFence(!s.Config.Kafka.Fence, saved.KafkaCluster)
	if relay := status.AskInstance(ctx, s.Config.Admin.Listen, s.Config.Postgres.Slot); relay != nil && relay.Protection.Fence != nil {
		why = "the relay has no fence (" + *relay.Protection.Fence + ")"
	}
	if why != "" {
		s.Warn(why+", so this command knows only the events of relays that started before the restored point",
			problem.Do(`run %q, which reports the other lost events as "unknown"; raise its --limit to list them all`, walpost.VerifyNow))
	}
	return nil
}

// compareKafkaOnly takes out what the database has after all, if this role may look.
func compareKafkaOnly(ctx context.Context, s *command.Session) ([]checkpoint.KafkaOnly, error) {
	list, err := checkpoint.ListKafkaOnly(ctx, s.Conn, s.Config.Postgres.Slot)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, e := range list {
		if e.Uncertain && e.Events == 1 {
			ids = append(ids, e.EventID)
		}
	}
	if len(ids) == 0 {
		return list, nil
	}
	selected, err := s.Outbox.Select(ctx, s.Conn)
	if err != nil {
		return nil, err
	}
	// What a sequence has given once, it may have given to another event since.
	if counted, err := s.Outbox.Counted(ctx, s.Conn, selected.Tables); err != nil || len(counted) > 0 {
		return list, err
	}
	known, certain, err := s.Outbox.Known(ctx, s.Conn, ids)
	if err != nil || !certain {
		return list, err
	}
	there := slices.AppendSeq([]string{}, maps.Keys(known))
	if err := checkpoint.ComparedKafkaOnly(ctx, s.Conn, s.Config.Postgres.Slot, there); err != nil {
		return nil, err
	}
	return checkpoint.ListKafkaOnly(ctx, s.Conn, s.Config.Postgres.Slot)
}
