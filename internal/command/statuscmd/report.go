package statuscmd

import (
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// statusReport is the JSON of status. Fields are added and never renamed; null
// is what is not known.
type statusReport struct {
	At     time.Time `json:"at"`     // by PostgreSQL's clock
	Source string    `json:"source"` // instance, or postgres when none answered
	reportHealth
	Relay       *reportRelay            `json:"relay"`
	Slot        reportSlot              `json:"slot"`
	WAL         command.GuardReport     `json:"wal_guard"`
	Publication reportPublication       `json:"publication"`
	Gaps        []diagnose.Gap          `json:"gaps"`
	Quarantine  *reportQuarantine       `json:"quarantine"` // null: there is none
	Server      reportServer            `json:"server"`
	Maintenance *diagnose.Maintenance   `json:"maintenance"`          // null: none is announced
	KafkaOnly   int64                   `json:"kafka_only_events"`    // published, and lost by the database
	Standbys    []reportStandby         `json:"standbys"`             // standbys that the DSN names
	Topics      *checkpoint.TopicChange `json:"topics_changed"`       // null: not within a week
	Older       bool                    `json:"older_rows_undecided"` // init has found rows from before the slot
	// Snapshot is "owed" or "running" until the initial snapshot is delivered.
	Snapshot     diagnose.SnapshotState     `json:"snapshot,omitempty"`
	SnapshotDone *diagnose.SnapshotProgress `json:"snapshot_progress,omitempty"`
	// Deleting are the tables whose rows the application deletes: a lost slot loses their events.
	Deleting []string `json:"application_deletes_from,omitempty"`
}

type reportProblem struct {
	Text string `json:"text"`
	Hint string `json:"hint"`
	// Announced says that maintenance explains it: the exit code does not count it.
	Announced bool `json:"announced"`
}

type reportSlot struct {
	diagnose.Slot
	LagSeconds *float64 `json:"lag_seconds"`
}

type reportPublication struct {
	Name   string   `json:"name"`
	OK     bool     `json:"ok"`
	Tables []string `json:"tables"`
}

type reportQuarantine struct {
	Events int64 `json:"events"`
	Behind int64 `json:"held_behind"` // events that are held behind others
}

type reportServer struct {
	Version    int     `json:"version"` // server_version_num
	InRecovery bool    `json:"in_recovery"`
	CurrentLSN string  `json:"current_lsn"`
	SystemID   *string `json:"system_id"`
}

// reportHealth is the part that all forms of status have. Problems and Findings are the same list.
type reportHealth struct {
	Healthy  bool             `json:"healthy"`
	Verdict  diagnose.Verdict `json:"verdict"`
	Findings []health.Finding `json:"findings"`
	Problems []reportProblem  `json:"problems"`
	Notes    []health.Finding `json:"notes,omitempty"`

	Instances []diagnose.Replica `json:"instances,omitempty"`
}

// reportStandby says whether a failover to a standby keeps the slot.
type reportStandby struct {
	Address     string  `json:"address"`
	Usable      bool    `json:"slot_usable"`
	BehindBytes *int64  `json:"behind_bytes"` // of the primary's slot; null: there is none
	Problem     *string `json:"problem"`
}

func newReportStandby(s *slot.OnStandby) reportStandby {
	r := reportStandby{Address: s.Address, Usable: s.Usable, BehindBytes: s.Behind, Problem: words.NilIfEmpty(s.Fault.Text)}
	if s.Err != nil && !s.Refuses {
		r.Problem = new("the standby does not respond: " + pg.Describe(s.Err).Text)
	}
	return r
}

func newReportQuarantine(f *diagnose.Facts) *reportQuarantine {
	if f.Quarantine == nil {
		return nil
	}
	return &reportQuarantine{Events: f.Quarantine.Events, Behind: f.Quarantine.Behind}
}

func newReportHealth(a *command.App, f *diagnose.Facts, found *diagnose.Report) reportHealth {
	r := reportHealth{Healthy: len(found.Findings) == 0, Verdict: found.Verdict, Findings: slices.Clone(found.Findings), Problems: []reportProblem{}, Notes: found.Notes}
	r.Instances = f.Replicas()
	for i := range r.Findings {
		x := &r.Findings[i]
		*x = x.WithFlags(a.RelayFlags)
		r.Problems = append(r.Problems, reportProblem{Text: x.Text, Hint: x.Hint.String(), Announced: f.Maintenance != nil && x.Planned})
	}
	return r
}

// printStatus writes the JSON of a slot.
func printStatus(a *command.App, cfg *config.Config, f *diagnose.Facts, found *diagnose.Report) error {
	i := f.Slot
	r := statusReport{
		At: f.At, Source: "postgres", reportHealth: newReportHealth(a, f, found), Relay: newReportRelay(f.Relay), Older: f.Older, Deleting: f.Deleting,
		Snapshot: f.Snapshot, SnapshotDone: f.SnapshotDone, Topics: f.TopicChange,
		Slot: reportSlot{Slot: diagnose.SlotFrom(i)}, Maintenance: diagnose.MaintenanceFrom(f.Maintenance), WAL: command.NewGuardReport(&f.WAL),
		Publication: reportPublication{Name: cfg.Postgres.Publication, OK: f.PublicationErr == nil && !f.Unknown(diagnose.OfPublication), Tables: catalog.TableNames(f.Tables)},
		Server:      reportServer{Version: i.ServerVersion, InRecovery: i.InRecovery, CurrentLSN: i.CurrentLSN.String(), SystemID: words.NilIfEmpty(i.SystemID)},
		Gaps:        diagnose.GapsFrom(f.Gaps), KafkaOnly: f.KafkaOnly.Events, Standbys: []reportStandby{}, Quarantine: newReportQuarantine(f),
	}
	for i := range f.Standbys {
		r.Standbys = append(r.Standbys, newReportStandby(&f.Standbys[i]))
	}
	if f.Relay != nil {
		r.Source, r.Slot.LagSeconds = "instance", f.Relay.LagSeconds
	}
	return cli.WriteJSON(a.Stdout, r)
}
