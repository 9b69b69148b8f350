package peekcmd

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Options are the options of peek.
type Options struct {
	Limit int
	Wait  time.Duration
}

// Result is what peek prints.
type Result struct {
	Events []peekedEvent `json:"events"`
	// Slot says how far the slot was read, or why it was not.
	Slot peekedSlot `json:"slot"`
}

type peekedSlot struct {
	Reached  *string `json:"reached_lsn"`
	End      *string `json:"end_lsn"`
	Complete bool    `json:"complete"` // nothing more is in the slot
	Problem  *string `json:"problem"`
}

type peekedEvent struct {
	Quarantine *int64    `json:"quarantine_id"` // null: it is in the slot
	Commit     *string   `json:"commit_lsn"`
	Ordinal    uint32    `json:"ordinal"`
	EventID    string    `json:"event_id"`
	Aggregate  string    `json:"aggregate"`
	Topic      string    `json:"topic"`
	Bytes      int       `json:"bytes"`
	Since      time.Time `json:"since"` // its commit; where that is not known, when it came into quarantine
	AgeSeconds float64   `json:"age_seconds"`
	WaitsFor   string    `json:"waits_for"`
}

// peeking is one run of peek.
type peeking struct {
	*command.Session
	flags Options
	info  *slot.Info
	live  *diagnose.Status // nil: no instance answered
	out   Result
}

// Run shows the events in quarantine and in the slot. It shows the former also where the slot cannot be read.
func Run(ctx context.Context, a *command.App, f Options) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	return a.Run(ctx, cfg, command.Spec{Purpose: "peek", Server: command.Newest}, func(s *command.Session) error {
		p := &peeking{Session: s, flags: f, out: Result{Events: []peekedEvent{}}}
		return p.run(ctx)
	})
}

func (p *peeking) run(ctx context.Context) (err error) {
	cfg := p.Config
	if p.info, err = slot.Inspect(ctx, p.Conn, cfg.Postgres.Slot); err != nil {
		return err
	}
	if p.live = status.AskInstance(ctx, cfg.Admin.Listen, cfg.Postgres.Slot); p.live != nil && !p.live.Relays(p.info) {
		p.live = nil
	}
	if err := command.OptionalStore(p.quarantine(ctx)); err != nil {
		return err
	}
	failed := slot.CheckSlot(p.info, p.ConnConfig.Database)
	if failed == nil {
		failed = p.slot(ctx)
	}
	if cfg.Messages() {
		failed = slot.WithoutTable(failed)
	}
	if failed != nil {
		p.out.Slot.Problem = new(failed.Error())
	}
	if err := printPeeked(p.App, &p.out, p.flags); err != nil || failed == nil {
		return err
	}
	return failed
}

// quarantine lists what is there.
func (p *peeking) quarantine(ctx context.Context) error {
	list, err := checkpoint.OpenQuarantined(ctx, p.Conn, p.Config.Postgres.Slot, p.flags.Limit)
	if err != nil {
		return err
	}
	for i := range list {
		q := &list[i]
		e := peekedEvent{
			Quarantine: &q.Number, Ordinal: q.Ordinal, EventID: q.EventID, Topic: q.Topic, Bytes: q.Bytes, Since: q.Since.UTC(),
		}
		if q.Committed.Year() > 1 {
			e.Since = q.Committed.UTC()
		}
		e.AgeSeconds = max(p.info.ServerTime.Sub(e.Since).Seconds(), 0)
		if q.Commit > 0 {
			e.Commit = new(q.Commit.String())
		}
		e.Aggregate = aggregate(q.Key, q.Headers)
		if q.State == checkpoint.StateBehind {
			first, err := checkpoint.BlockingEvent(ctx, p.Conn, p.Config.Postgres.Slot, q.Topic, q.Key, q.ID)
			if err != nil {
				return err
			}
			e.WaitsFor = "the relay, which publishes it soon"
			if first != nil {
				e.WaitsFor = fmt.Sprintf("event %d of its key in quarantine", first.Number)
			}
		} else {
			e.WaitsFor = diagnose.Remedy(checkpoint.QuarantineReason{
				Reason: q.Reason, Topic: q.Topic, Largest: int64(q.Bytes + len(q.Key)), Partition: q.Partition, Future: q.TooNew(), Refusal: q.Refusal, Obstacle: q.Obstacle, First: q.Time,
			}).String()
		}
		p.out.Events = append(p.out.Events, e)
	}
	return nil
}

// slot lists what it will send.
func (p *peeking) slot(ctx context.Context) error {
	reading, cancel := context.WithTimeout(ctx, p.flags.Wait)
	defer cancel()
	translator, err := p.Outbox.PlanningTranslator(reading, p.SlotConn)
	if err != nil {
		return err
	}
	n := 0
	reached, err := rows.Peek(reading, p.Config, p.ConnConfig, p.Application, translator, p.Outbox.Messages, func(c *rows.Coming) (bool, error) {
		known, err := checkpoint.KnowsPosition(ctx, p.Conn, p.Config.Postgres.Slot, checkpoint.Position{Commit: c.Commit, Ordinal: c.Ordinal})
		if command.OptionalStore(err) != nil {
			return false, err
		}
		if known { // in the list, or dealt with
			return true, nil
		}
		e := peekedEvent{
			Commit: new(c.Commit.String()), Ordinal: c.Ordinal, EventID: c.EventID, Aggregate: aggregate(c.Record.Key, c.Record.Headers),
			Topic: c.Record.Topic, Bytes: len(c.Record.Value), Since: c.Committed.UTC(), AgeSeconds: max(p.info.ServerTime.Sub(c.Committed).Seconds(), 0),
		}
		if e.WaitsFor, err = p.waitsFor(ctx, c); err != nil {
			return false, err
		}
		p.out.Events = append(p.out.Events, e)
		n++
		return n < p.flags.Limit, nil
	})
	if err == nil {
		p.out.Slot = peekedSlot{Reached: new(reached.Reached.String()), End: new(reached.End.String()), Complete: reached.All}
	}
	return err
}

// waitsFor says what has to happen before an event of the slot is published.
func (p *peeking) waitsFor(ctx context.Context, c *rows.Coming) (string, error) {
	if event.IsRegistryAway(c.Err) {
		return "the schema registry: " + cli.SingleSpaced(c.Err.Error()), nil
	}
	if c.Err != nil {
		return "the relay, which will quarantine it: " + cli.SingleSpaced(c.Err.Error()), nil
	}
	first, err := checkpoint.BlockingEvent(ctx, p.Conn, p.Config.Postgres.Slot, c.Record.Topic, c.Record.Key, math.MaxInt64)
	switch {
	case command.OptionalStore(err) != nil:
		return "", err
	case first != nil && first.State == checkpoint.StateTopic:
		return fmt.Sprintf("event %d of its topic in quarantine", first.Number), nil
	case first != nil:
		return fmt.Sprintf("event %d of its key in quarantine", first.Number), nil
	case !p.info.Active:
		return fmt.Sprintf("a relay: none is streaming from the slot; start %q", walpost.Run), nil
	case p.live == nil:
		return "the relay, " + diagnose.Holder(p.info), nil
	}
	for _, h := range p.live.Holds {
		if h.Topic != nil && *h.Topic == c.Record.Topic {
			return "its topic, which is blocked: " + h.Reason + hinted(h.Hint), nil
		}
	}
	if r := p.live.Reason; r != nil && !stalledByOneTopic(p.live) {
		return "the relay, which is not publishing: " + *r + hinted(p.live.Hint), nil
	}
	return "its turn: the relay is publishing", nil
}

// stalledByOneTopic reports whether the relay's reason comes from a blocked topic. Other topics are still published then.
func stalledByOneTopic(relay *diagnose.Status) bool {
	return relay.Detail != nil && slices.ContainsFunc(relay.Holds, func(h diagnose.Hold) bool {
		return h.Topic != nil && words.OrEmpty(h.Detail) == *relay.Detail
	})
}

func hinted(hint *string) string {
	if hint == nil {
		return ""
	}
	return "; " + *hint
}

// aggregate is as much of it as a record tells.
func aggregate(key []byte, headers []sink.Header) string {
	for _, h := range headers {
		if h.Name == "aggregate_type" {
			return cli.Printable(h.Value) + "/" + cli.Printable(key)
		}
	}
	return cli.Printable(key)
}
