package statuscmd

import (
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/diagnose"
)

// cursorReport is the JSON of status with polling. Fields are added and never renamed; null is what is not known.
type cursorReport struct {
	reportHealth
	Relay       *reportRelay          `json:"relay"`
	Cursor      *reportCursor         `json:"cursor"` // null: there is none
	Gaps        []diagnose.Gap        `json:"gaps"`
	Quarantine  *reportQuarantine     `json:"quarantine"`
	Maintenance *diagnose.Maintenance `json:"maintenance"`          // null: none is announced
	KafkaOnly   int64                 `json:"kafka_only_events"`    // published, and lost by the database
	Older       bool                  `json:"older_rows_undecided"` // init has found rows from before the cursor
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

func printCursorStatus(a *command.App, f *diagnose.Facts, found *diagnose.Report) error {
	r := cursorReport{
		reportHealth: newReportHealth(a, f, found), Relay: newReportRelay(f.Relay), Gaps: diagnose.GapsFrom(f.Gaps), KafkaOnly: f.KafkaOnly.Events, Older: f.Older,
		Maintenance: diagnose.MaintenanceFrom(f.Maintenance), Quarantine: newReportQuarantine(f),
	}
	if c := f.Cursor; c != nil {
		r.Cursor = &reportCursor{Name: f.Name, Table: c.Outbox, Held: c.Held, Owner: c.Owner, LeaseUntil: diagnose.Instant(c.LeaseUntil), Windows: c.Windows, Since: diagnose.Instant(f.WaitingSince)}
		if knowsWaiting(f) {
			r.Cursor.Waiting = &f.Waiting
		}
	}
	return cli.WriteJSON(a.Stdout, r)
}

func knowsWaiting(f *diagnose.Facts) bool {
	return !f.Unknown(diagnose.OfWaitingRows) && f.CursorErr == nil && f.Clone == nil
}
