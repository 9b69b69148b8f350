package main

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/admin"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// withoutPostgres shows what the running instance knows while PostgreSQL does not answer. It
// is a failure, unless that is the work that was announced.
func (a *app) withoutPostgres(ctx context.Context, cfg *config.Config, cause error) error {
	last := askInstance(ctx, cfg.Admin.Listen, cfg.Postgres.Slot)
	if last == nil || !pg.IsPassing(cause) {
		return setupExit(cause)
	}
	var m *checkpoint.Maintenance
	if w := last.Maintenance; w != nil {
		m = &checkpoint.Maintenance{Since: w.Since, Until: w.Until, Reason: w.Reason, By: w.By}
	}
	var gaps []checkpoint.Gap
	for _, g := range last.Gaps {
		gaps = append(gaps, gapFrom(g))
	}
	ofSource(cfg, gaps)
	for i := range gaps {
		gaps[i].Polled = cfg.Source == config.SourcePoll
	}
	only := checkpoint.KafkaOnlySummary{Events: last.KafkaOnly}
	if cfg.Source == config.SourcePoll {
		v := &cursorView{cfg: cfg, live: liveFrom(last), unreachable: cause, gaps: gaps, kafkaOnly: only, maintenance: m}
		if c := last.Cursor; c != nil {
			v.cursor = &checkpoint.Cursor{Outbox: c.Table, Held: c.Held, LeaseUntil: c.LeaseUntil, Windows: c.Windows}
			if c.Held {
				v.cursor.Owner = last.Instance
			}
		}
		found := v.problems()
		if err := v.show(a, found); err != nil {
			return err
		}
		return a.verdictWithout(cause, found, m)
	}
	s := statusView{cfg: cfg, at: last.At, info: infoFrom(&last.Slot.Slot), live: liveFrom(last), unreachable: cause, gaps: gaps, kafkaOnly: only, maintenance: m}
	if err := a.printStatus(&s); err != nil {
		return err
	}
	return a.verdictWithout(cause, s.problems(), m)
}

// verdictWithout is the exit of status while PostgreSQL does not answer.
func (a *app) verdictWithout(cause error, all problems, m *checkpoint.Maintenance) error {
	if m == nil {
		return setupExit(cause)
	}
	return a.verdict(all, m)
}

// knownWithout are the problems that are known while PostgreSQL does not answer.
func knownWithout(cause error, gaps []checkpoint.Gap, only checkpoint.KafkaOnlySummary, live *liveStatus) problems {
	list := problems{&problem{text: cause.Error(), hint: cli.Hint(cause), passes: true}}
	for _, g := range gaps {
		list = append(list, gapProblem(g))
	}
	if only.Events > 0 {
		list = append(list, &problem{text: only.String(), hint: checkpoint.KafkaOnlyHint})
	}
	return live.addTo(list)
}

// infoFrom is the slot as the instance saw it last.
func infoFrom(s *admin.Slot) *slot.Info {
	is := func(b *bool) bool { return b != nil && *b }
	i := &slot.Info{
		Name: s.Name, Exists: is(s.Exists), Active: is(s.Active), ActivePID: s.ActivePID, HolderApplication: text(s.HolderApplication), HolderAddress: text(s.HolderAddress),
		WALStatus: text(s.WALStatus), InvalidationCause: text(s.InvalidationCause), RestartLSN: position(s.RestartLSN), ConfirmedFlushLSN: position(s.ConfirmedLSN),
		LagBytes: s.LagBytes, RetainedBytes: s.RetainedBytes, SafeWALBytes: s.SafeWALBytes, LimitBytes: s.LimitBytes, SystemID: text(s.SystemID),
	}
	if at := position(s.CurrentLSN); at != nil {
		i.CurrentLSN = *at
	}
	return i
}

// gapFrom is a gap as the instance has told of it.
func gapFrom(g admin.Gap) checkpoint.Gap {
	gap := checkpoint.Gap{ID: g.ID, Reason: g.Reason, Detail: g.Detail, Tables: g.Tables, Dropped: g.Gone, NotedAt: g.Since}
	if at := position(&g.From); at != nil {
		gap.From = *at
	}
	if to := position(g.To); to != nil {
		gap.To = *to
	}
	return gap
}

func position(s *string) *pglogrepl.LSN {
	at, err := pglogrepl.ParseLSN(text(s))
	if err != nil {
		return nil
	}
	return &at
}

// asOf says when the instance has last seen what is shown of the slot.
func (s *statusView) asOf() string {
	what := "does not answer"
	if pg.IsLocked(s.unreachable) {
		what = "answers, and a table is locked"
	}
	return what + "; the slot is shown as it was before " + s.at.UTC().Format(time.RFC3339)
}
