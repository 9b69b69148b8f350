package main

import (
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/observe/health"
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

// cursorReport is the JSON of status with polling. Fields are added and never renamed; null is what is not known.
type cursorReport struct {
	reportHealth
	Relay       *health.Instance   `json:"relay"`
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

func (a *app) printCursorStatus(f *health.Facts, found *health.Report) error {
	r := cursorReport{
		reportHealth: a.newReportHealth(f, found), Relay: f.Relay, Gaps: admin.GapsFrom(f.Gaps), KafkaOnly: f.KafkaOnly.Events, Older: f.Older,
		Maintenance: admin.MaintenanceFrom(f.Maintenance), Quarantine: newReportQuarantine(f),
	}
	if c := f.Cursor; c != nil {
		r.Cursor = &reportCursor{Name: f.Name, Table: c.Outbox, Held: c.Held, Owner: c.Owner, LeaseUntil: moment(c.LeaseUntil), Windows: c.Windows, Since: moment(f.WaitingSince)}
		if knowsWaiting(f) {
			r.Cursor.Waiting = &f.Waiting
		}
	}
	return cli.WriteJSON(a.Stdout, r)
}

func knowsWaiting(f *health.Facts) bool {
	return f.Unreachable == nil && f.CursorErr == nil && f.Clone == nil
}
