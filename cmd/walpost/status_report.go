package main

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/admin"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/guard"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/slot"
)

// statusReport is the JSON of status. Fields are added and never renamed; null
// is what is not known.
type statusReport struct {
	At          time.Time          `json:"at"`     // by PostgreSQL's clock
	Source      string             `json:"source"` // instance, or postgres when none answered
	Healthy     bool               `json:"healthy"`
	Problems    []reportProblem    `json:"problems"`
	Relay       *liveStatus        `json:"relay"`
	Slot        reportSlot         `json:"slot"`
	WAL         reportGuard        `json:"wal_guard"`
	Publication reportPublication  `json:"publication"`
	Gaps        []admin.Gap        `json:"gaps"`
	Quarantine  *reportQuarantine  `json:"quarantine"` // null: there is none
	Server      reportServer       `json:"server"`
	Maintenance *admin.Maintenance `json:"maintenance"`          // null: none is announced
	KafkaOnly   int64              `json:"kafka_only_events"`    // published, and lost by the database
	Standbys    []reportStandby    `json:"standbys"`             // standbys that the DSN names
	Topics      *reportTopics      `json:"topics_changed"`       // null: not within a week
	Older       bool               `json:"older_rows_undecided"` // init has found rows from before the slot
	// Deleting are the tables whose rows the application deletes: a lost slot loses their events.
	Deleting []string `json:"application_deletes_from,omitempty"`
}

type reportProblem struct {
	Text string `json:"text"`
	Hint string `json:"hint"`
	// Announced says that maintenance explains it: the exit code does not count it.
	Announced bool `json:"announced"`
}

type reportTopics struct {
	From string    `json:"from"`
	To   string    `json:"to"`
	At   time.Time `json:"at"`
}

type reportSlot struct {
	admin.Slot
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

// addFlags is withFlags for the hints of a report.
func (a *app) addFlags(list []reportProblem) {
	for i := range list {
		list[i].Hint = a.withFlags(list[i].Hint)
	}
}

func (s *statusView) report() statusReport {
	i := s.info
	r := statusReport{
		At: s.at, Source: "postgres", Healthy: true, Problems: []reportProblem{}, Relay: s.live, Older: s.older, Deleting: s.deleting,
		Slot: reportSlot{Slot: admin.SlotFrom(i)}, Maintenance: admin.MaintenanceFrom(s.maintenance),
		WAL:         newReportGuard(&s.wal),
		Publication: reportPublication{Name: s.cfg.Postgres.Publication, OK: s.publicationErr == nil && s.unreachable == nil, Tables: []string{}},
		Server: reportServer{
			Version: i.ServerVersion, InRecovery: i.InRecovery, CurrentLSN: i.CurrentLSN.String(), SystemID: known(i.SystemID),
		},
	}
	r.Gaps, r.KafkaOnly, r.Standbys = admin.GapsFrom(s.gaps), s.kafkaOnly.Events, []reportStandby{}
	for i := range s.standbys {
		r.Standbys = append(r.Standbys, newReportStandby(&s.standbys[i]))
	}
	if c := s.topics; c != nil {
		r.Topics = &reportTopics{c.From, c.To, c.At}
	}
	if q := s.quarantine; q != nil {
		r.Quarantine = &reportQuarantine{Events: q.Events, Behind: q.Behind}
	}
	for _, t := range s.cfg.Postgres.Tables {
		r.Publication.Tables = append(r.Publication.Tables, t.String())
	}
	if s.live != nil {
		r.Source, r.Slot.LagSeconds = "instance", s.live.LagSeconds
	}
	for _, err := range s.problems() {
		r.Healthy = false
		r.Problems = append(r.Problems, reportProblem{Text: err.Error(), Hint: cli.Hint(err), Announced: s.maintenance != nil && explainedByMaintenance(err)})
	}
	return r
}

func (s *statusView) print(w io.Writer) error {
	t := cli.NewTable(w)
	i := s.info
	if s.live != nil {
		s.live.rows(t)
	} else {
		reason := "no running instance answered at " + s.cfg.Admin.Listen
		if s.cfg.Admin.Listen == "" {
			reason = "admin.listen is off"
		}
		t.Row("relay", "unknown", "from PostgreSQL only: "+reason)
	}
	if s.unreachable != nil {
		t.Row("postgres", "", s.asOf())
	}
	switch {
	case !i.Exists && s.unreachable != nil:
		t.Row("slot", i.Name, "not seen yet")
	case !i.Exists:
		t.Row("slot", i.Name, "does not exist")
	case i.Active:
		t.Row("slot", i.Name, "active, "+holder(i))
	default:
		t.Row("slot", i.Name, "not active")
	}
	if i.Exists {
		t.Row("", "", "wal_status "+orUnknown(i.WALStatus)+", retained "+size(i.RetainedBytes)+" of "+limit(i.LimitBytes))
		if p := i.RestartPinner; p != nil {
			t.Row("", "", "WAL is held back by "+pinner(p))
			t.Row("", "", "to end it: "+p.End())
		}
		if text := s.wal.String(); text != "" && !s.wal.ByOther() && (s.wal.Stage > guard.Calm || s.wal.Left >= 0) {
			t.Row("", "", s.wal.Stage.String()+": "+text)
		}
		confirmed := "unknown"
		if i.ConfirmedFlushLSN != nil {
			confirmed = i.ConfirmedFlushLSN.String()
		}
		lag := "lag " + size(i.LagBytes) + ", seconds unknown"
		if s.live != nil && s.live.LagSeconds != nil {
			lag = "lag " + size(i.LagBytes) + ", " + strconv.FormatFloat(*s.live.LagSeconds, 'f', 1, 64) + " s"
		}
		t.Row("confirmed", confirmed, lag)
	}
	if s.wal.ByOther() {
		t.Row("WAL", s.wal.Stage.String(), walText(i, &s.wal))
	} else if others := othersText(i, &s.wal); others != "" {
		t.Row("WAL", "", others)
	}
	for i := range s.standbys {
		standbyRow(t, &s.standbys[i])
	}
	state := "missing, or not as it must be: see below"
	if s.unreachable != nil {
		state = "not known now"
	} else if s.publicationErr == nil {
		var names []string
		for _, table := range s.cfg.Postgres.Tables {
			names = append(names, table.String())
		}
		if state = "publishes " + strings.Join(names, ", "); s.cfg.Messages() {
			state = "publishes logical messages"
		}
	}
	t.Row("publication", s.cfg.Postgres.Publication, state)
	if s.older {
		t.Row("older rows", "undecided", "the outbox had rows before the slot was made, and the slot does not bring them")
	}
	if len(s.deleting) > 0 {
		t.Row("outbox", "not kept", lostSlotText(s.deleting))
	}
	if c := s.topics; c != nil {
		t.Row("topics", "changed", fmt.Sprintf("from %s to %s at %s", c.From, c.To, c.At.Format(time.RFC3339)))
		t.Row("", "", wire.TopicHint)
	}
	if q := s.quarantine; q != nil && q.Events > 0 {
		t.Row("quarantine", fmt.Sprintf("%d events", q.Events), fmt.Sprintf("%d of them are held behind others", q.Behind))
	}
	if m := s.maintenance; m != nil {
		t.Row("maintenance", "until "+m.Until.UTC().Format(time.RFC3339), m.Reason+", announced by "+m.By)
	}
	for _, g := range s.gaps {
		to := "now"
		if g.To > 0 {
			to = g.To.String()
		}
		between := g.From.String() + " to " + to
		if !g.HasRange() {
			between = ""
		}
		t.Row("gap", between, g.Detail)
	}
	if s.kafkaOnly.Events > 0 {
		t.Row("kafka only", fmt.Sprintf("%d events", s.kafkaOnly.Events), "the database has lost them; they are in Kafka")
	}
	return t.Flush()
}

func holder(i *slot.Info) string {
	var b strings.Builder
	b.WriteString("PID unknown")
	if i.ActivePID != nil {
		b.Reset()
		fmt.Fprintf(&b, "PID %d", *i.ActivePID)
	}
	if i.HolderApplication != "" {
		b.WriteString(" " + i.HolderApplication)
	}
	if i.HolderAddress != "" {
		b.WriteString(" from " + i.HolderAddress)
	}
	return b.String()
}

func pinner(p *slot.Pinner) string {
	age := p.Age.Round(time.Second).String()
	if p.Prepared != "" {
		return "prepared transaction " + strconv.Quote(p.Prepared) + ", " + age + " old"
	}
	if p.Application != "" {
		return fmt.Sprintf("the transaction of PID %d (%s), %s old", p.PID, p.Application, age)
	}
	return fmt.Sprintf("the transaction of PID %d, %s old", p.PID, age)
}

func known(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

func lsn(at *pglogrepl.LSN) *string {
	if at == nil {
		return nil
	}
	return new(at.String())
}

func orUnknown(s string) string {
	if s == "" {
		return "unknown"
	}
	return s
}

func limit(n *int64) string {
	if n == nil {
		return "unlimited"
	}
	return size(n) + " allowed"
}

// size is for people: 48 MB, 1.0 GB, in units of 1024 as PostgreSQL counts.
func size(n *int64) string {
	if n == nil {
		return "unknown"
	}
	units := [...]string{"B", "KB", "MB", "GB", "TB", "PB", "EB"}
	v, unit := float64(*n), 0
	for ; v >= 1024 && unit < len(units)-1; unit++ {
		v /= 1024
	}
	digits := 0
	if unit > 0 && v < 10 {
		digits = 1
	}
	return strconv.FormatFloat(v, 'f', digits, 64) + " " + units[unit]
}
