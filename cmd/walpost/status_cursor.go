package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/admin"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/poll"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/setup"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/slot"
)

// onlySlots refuses commands that are about a replication slot, where there is none.
func onlySlots(cmd *cobra.Command, cfg *config.Config) error {
	name := cmd.Name()
	for at := cmd; at.HasParent(); at = at.Parent() {
		name = at.Name()
	}
	if cfg.Postgres.MarkColumn != "" && slices.Contains([]string{"verify", "replay", "cleanup"}, name) {
		return cli.UsageError("walpost "+name+" cannot tell when a row was written that has a mark: the mark changes the row",
			"see \"A table that may not be altered\" in docs/polling.md")
	}
	hint := ""
	switch name {
	case "slot", "guard":
		hint = `"walpost status" shows the cursor, which holds no WAL back`
	case "drain":
		hint = `"walpost run" publishes what waits, and "walpost status" tells when nothing does; SIGTERM ends it`
	case "peek":
		hint = `"walpost run --sink stdout" shows what comes, and takes nothing`
	case "recover":
		if f := cmd.Flags().Lookup("give-up"); f != nil && f.Changed {
			return nil
		}
		hint = `"walpost status" says why a relay does not poll. For each gap it says how to publish the events. Only after that, "walpost recover --source poll --give-up REASON" closes the gap`
	default:
		return nil
	}
	return cli.UsageError("walpost "+name+" needs a replication slot, and source poll has none", hint)
}

// forgottenSource is for a command that finds no slot. It is an error where a cursor has the slot's name, and the
// configuration names no source: then the relay is probably one that polls, and a new slot would only hold WAL.
func (a *app) forgottenSource(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	if a.connector != nil || cfg.Origin("source") != "default" {
		return nil
	}
	if cursor, err := checkpoint.ReadCursor(ctx, conn, cfg.Postgres.Slot+config.PollSuffix); err != nil || cursor == nil {
		return nil // a role that may not read the cursors goes on as without them
	}
	return cli.UsageError(fmt.Sprintf("%q has a cursor for polling and no slot, and this command names no source", cfg.Postgres.Slot),
		"add --source poll; if you mean a slot, as when you change to one, add --source slot")
}

// mostWaiting rows are counted, and not more.
const mostWaiting = 10_000

// longWait is how long events may wait before that is a problem where the relay that publishes cannot be asked.
const longWait = 5 * time.Minute

// cursorView is what status shows of a relay that polls.
type cursorView struct {
	cfg           *config.Config
	at            time.Time          // by PostgreSQL's clock
	cursor        *checkpoint.Cursor // nil: there is none
	owner         checkpoint.Worker  // has the lease; only one with shares tells more than its id
	unfit         error              // why there is no cursor, or why no relay can poll with it; then it is not known what waits
	waiting       int
	since         time.Time // the oldest of them
	quarantine    *checkpoint.QuarantineSummary
	gaps          []checkpoint.Gap
	schema        checkpoint.Schema
	gapsDenied    error // see openGaps; nil: they are known
	older         bool  // rows from before the cursor wait for the operator's decision
	kafkaOnly     checkpoint.KafkaOnlySummary
	deletedTopics []string                // they had records
	stranded      []*slot.Error           // see setup.Stranded
	maintenance   *checkpoint.Maintenance // nil: none is announced
	live          *liveStatus
	unreachable   error // PostgreSQL did not answer: this is what the instance knows
}

// cursorReport is its JSON. Fields are added and never renamed; null is what is not known.
type cursorReport struct {
	Healthy     bool               `json:"healthy"`
	Problems    []reportProblem    `json:"problems"`
	Relay       *liveStatus        `json:"relay"`
	Cursor      *reportCursor      `json:"cursor"` // null: there is none
	Gaps        []admin.Gap        `json:"gaps"`
	Quarantine  *reportQuarantine  `json:"quarantine"`
	Maintenance *admin.Maintenance `json:"maintenance"`          // null: none is announced
	KafkaOnly   int64              `json:"kafka_only_events"`    // published, and lost by the database
	Older       bool               `json:"older_rows_undecided"` // init has found rows from before the cursor
}

type reportCursor struct {
	Name       string     `json:"name"`
	Table      string     `json:"table"`
	Held       bool       `json:"lease_held"`
	Owner      string     `json:"owner"`
	LeaseUntil *time.Time `json:"lease_until"`
	Windows    int        `json:"windows"`
	Waiting    *int       `json:"waiting_events"` // 10000: or more
	Since      *time.Time `json:"waiting_since"`
}

func (a *app) cursorStatus(ctx context.Context, at *pgx.ConnConfig, cfg *config.Config) error {
	name := cfg.Postgres.Slot
	conn, err := pg.Connect(ctx, pg.Newest(ctx, at, "", "walpost/"+name+"/status"), "walpost/"+name+"/status")
	if err != nil {
		return a.withoutPostgres(ctx, cfg, err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	v := &cursorView{cfg: cfg}
	var standby bool
	if err = conn.QueryRow(ctx, "select now(), pg_is_in_recovery()").Scan(&v.at, &standby); err != nil {
		return setupExit(pg.Describe(err))
	}
	if v.maintenance, err = checkpoint.ReadMaintenance(ctx, conn, name); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return setupExit(pg.Describe(err))
	}
	if v.cursor, err = checkpoint.ReadCursor(ctx, conn, name); err != nil {
		return setupExit(pg.Describe(err))
	}
	if v.cursor == nil {
		v.unfit = poll.Missing(ctx, conn, name)
	} else {
		if _, _, of := checkpoint.ShareOf(name); of > 1 {
			v.owner, _ = checkpoint.ReadWorker(ctx, conn, v.cursor.Owner) // without it, events that wait for long tell of a trouble
		}
		if v.cursor.Held { // a relay has accepted table and cursor, and its configuration may be another one
			err = wire.CheckDoubt(ctx, conn, name)
		} else {
			err = wire.CheckCursor(ctx, conn, cfg)
		}
		if err == nil {
			v.waiting, v.since, err = poll.Waiting(ctx, conn, name, wire.SlotTables(cfg.Postgres.Tables)[0], wire.KeyOf(cfg), mostWaiting)
		}
		if errors.Is(err, slot.ErrTable) || relay.NeedsDecision(err) {
			v.unfit = err
		} else if err != nil {
			return setupExit(err)
		}
		if v.quarantine, err = checkpoint.ReadQuarantineForHints(ctx, conn, name); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
			return setupExit(pg.Describe(err))
		}
		if v.schema, err = checkpoint.ReadSchema(ctx, conn); err != nil {
			return setupExit(pg.Describe(err))
		}
		if v.gaps, v.gapsDenied, err = openGaps(ctx, conn, name); err != nil {
			return setupExit(err)
		}
		ofSource(cfg, v.gaps)
		if v.deletedTopics, err = checkpoint.ReadDeletedTopics(ctx, conn, name); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
			return setupExit(pg.Describe(err))
		}
		if v.older, err = checkpoint.Undecided(ctx, conn, name); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
			return setupExit(pg.Describe(err))
		}
		if v.kafkaOnly, err = checkpoint.SumKafkaOnly(ctx, conn, name); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
			return setupExit(pg.Describe(err))
		}
		if !standby { // else other slots are on the primary
			if v.stranded, err = setup.Stranded(ctx, conn, name, wire.SlotTables(cfg.Postgres.Tables)); err != nil {
				return setupExit(err)
			}
		}
	}
	v.live = liveFrom(askInstance(ctx, cfg.Admin.Listen, name))
	found := v.problems()
	if err := v.show(a, found); err != nil {
		return err
	}
	return a.verdict(found, v.maintenance)
}

func (v *cursorView) show(a *app, found problems) error {
	if a.json() {
		r := v.report(found)
		a.addFlags(r.Problems)
		return cli.WriteJSON(a.stdout, r)
	}
	return v.print(a)
}

func (v *cursorView) problems() (list problems) {
	c := v.cursor
	if v.unreachable != nil {
		return knownWithout(v.unreachable, v.gaps, v.kafkaOnly, v.live)
	}
	if c == nil {
		return append(list, v.unfit)
	}
	owner := v.owner
	owner.Instance = c.Owner
	if v.unfit != nil {
		list = append(list, v.unfit) // that is why nothing is published
	} else if !c.Held {
		list = append(list, &problem{text: "no relay has the lease of the cursor: nothing is published", hint: `start "walpost run --source poll"; if it runs, its log says why it does not poll`, passes: true})
	} else if t, told := owner.Troubles[v.cfg.Postgres.Slot]; told && (v.live == nil || !v.live.streaming) {
		list = append(list, &problem{text: owner.Name() + " has the lease, and is not ready: " + t.Detail, hint: t.Hint, passes: slices.Contains(explainedReasons, t.Reason)})
	} else if !v.since.IsZero() && v.at.Sub(v.since) > longWait && (v.live == nil || !v.live.streaming) {
		list = append(list, &problem{
			text: "events wait, the oldest since " + v.since.UTC().Format(time.RFC3339),
			hint: "ask the relay that has the lease why, " + owner.Name() + `: "walpost status" tells it on that machine, and so does its log`, passes: true,
		})
	}
	if err := v.schema.Check(); err != nil {
		list = append(list, err)
	}
	if v.gapsDenied != nil {
		list = append(list, v.gapsDenied)
	}
	for _, g := range v.gaps {
		list = append(list, gapProblem(g))
	}
	if v.older {
		list = append(list, olderProblem("cursor", checkpoint.OlderPolledHint))
	}
	list = append(list, quarantineProblems(v.quarantine, v.gaps)...)
	for _, e := range v.stranded {
		list = append(list, e)
	}
	list = append(list, deletedProblems(v.deletedTopics)...)
	if v.kafkaOnly.Events > 0 {
		list = append(list, &problem{text: v.kafkaOnly.String() + "; or their rows are in a table that was the outbox before a swap", hint: checkpoint.KafkaOnlyHint})
	}
	return v.live.addTo(list)
}

func (v *cursorView) report(found problems) cursorReport {
	r := cursorReport{Healthy: len(found) == 0, Problems: []reportProblem{}, Relay: v.live, Gaps: admin.GapsFrom(v.gaps), KafkaOnly: v.kafkaOnly.Events, Older: v.older}
	for _, err := range found {
		r.Problems = append(r.Problems, reportProblem{Text: err.Error(), Hint: cli.Hint(err), Announced: v.maintenance != nil && explainedByMaintenance(err)})
	}
	r.Maintenance = admin.MaintenanceFrom(v.maintenance)
	if c := v.cursor; c != nil {
		r.Cursor = &reportCursor{Name: v.cfg.Postgres.Slot, Table: c.Outbox, Held: c.Held, Owner: c.Owner, LeaseUntil: moment(c.LeaseUntil), Windows: c.Windows, Since: moment(v.since)}
		if v.unreachable == nil && v.unfit == nil {
			r.Cursor.Waiting = &v.waiting
		}
	}
	if q := v.quarantine; q != nil {
		r.Quarantine = &reportQuarantine{Events: q.Events, Behind: q.Behind}
	}
	return r
}

func moment(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}

func (v *cursorView) print(a *app) error {
	t := cli.NewTable(a.stdout)
	if v.live != nil {
		v.live.rows(t)
	} else {
		t.Row("relay", "unknown", "from PostgreSQL only: no running instance answered at "+v.cfg.Admin.Listen)
	}
	if v.unreachable != nil {
		t.Row("postgres", "", "does not answer; the cursor is shown as the instance has written it last")
	}
	if c := v.cursor; c == nil && v.unreachable != nil {
		t.Row("cursor", v.cfg.Postgres.Slot, "not seen yet")
	} else if c == nil {
		t.Row("cursor", v.cfg.Postgres.Slot, "does not exist")
	} else {
		lease := "nobody has the lease"
		if c.Held {
			lease = "instance " + c.Owner + " has the lease until " + c.LeaseUntil.UTC().Format(time.RFC3339)
		}
		t.Row("cursor", v.cfg.Postgres.Slot, "of "+c.Outbox+", "+lease)
		waiting := fmt.Sprintf("%d events", v.waiting)
		switch {
		case v.unreachable != nil, v.unfit != nil:
			waiting = "unknown"
		case v.waiting == mostWaiting:
			waiting = "at least " + waiting
		}
		since := fmt.Sprintf("in %d windows", c.Windows)
		if !v.since.IsZero() {
			since += ", the oldest since " + v.since.UTC().Format(time.RFC3339)
		}
		t.Row("waiting", waiting, since)
	}
	if v.older {
		t.Row("older rows", "undecided", "the outbox had rows before the cursor was made, and the cursor does not bring them")
	}
	if q := v.quarantine; q != nil && q.Events > 0 {
		t.Row("quarantine", fmt.Sprintf("%d events", q.Events), fmt.Sprintf("%d of them are held behind others", q.Behind))
	}
	if m := v.maintenance; m != nil {
		t.Row("maintenance", "until "+m.Until.UTC().Format(time.RFC3339), m.Reason+", announced by "+m.By)
	}
	if v.kafkaOnly.Events > 0 {
		t.Row("kafka only", fmt.Sprintf("%d events", v.kafkaOnly.Events), "the outbox does not have them; they are in Kafka")
	}
	for _, g := range v.gaps {
		t.Row("gap", "", g.Detail)
	}
	return t.Flush()
}
