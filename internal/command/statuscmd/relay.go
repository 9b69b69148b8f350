package statuscmd

import (
	"time"

	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/diagnose"
)

// reportRelay is the field "relay" of the report: the part of /status.json that PostgreSQL cannot show.
type reportRelay struct {
	Instance      string              `json:"instance"`
	State         string              `json:"state"`
	Since         time.Time           `json:"since"`
	Reason        *string             `json:"reason"`
	Detail        *string             `json:"detail"`
	Hint          *string             `json:"hint"`
	LagSeconds    *float64            `json:"lag_seconds"`
	InFlight      int                 `json:"in_flight_events"`
	Partitions    int                 `json:"in_flight_partitions"`
	Published     uint64              `json:"published_events"`
	PublishedSec  float64             `json:"published_per_second"`
	Poison        *reportPoison       `json:"poison"`
	Protection    diagnose.Protection `json:"protection"`
	SnapshotRows  *uint64             `json:"snapshot_rows,omitempty"`
	SnapshotTotal uint64              `json:"snapshot_total_rows,omitempty"`
}

type reportPoison struct {
	EventID   string    `json:"event_id"`
	Table     string    `json:"table"`
	CommitLSN string    `json:"commit_lsn"`
	Topic     string    `json:"topic"`
	Reason    string    `json:"reason"`
	Since     time.Time `json:"since"`
}

// newReportRelay returns nil if no instance has answered.
func newReportRelay(s *diagnose.Status) *reportRelay {
	if s == nil {
		return nil
	}
	r := &reportRelay{
		Instance: s.Instance, State: s.State, Since: s.Since, Reason: s.Reason, Detail: s.Detail, Hint: s.Hint, LagSeconds: s.LagSeconds,
		InFlight: s.InFlight.Events, Partitions: s.InFlight.Partitions, Published: s.Published.Events, PublishedSec: s.Published.PerSecond,
		Protection: s.Protection, SnapshotRows: s.SnapshotRows, SnapshotTotal: s.SnapshotTotal,
	}
	if p := s.Poison; p != nil {
		r.Poison = &reportPoison{p.EventID, p.Table, p.CommitLSN, words.OrUnknown(words.OrEmpty(p.Topic)), p.Reason, p.Since}
	}
	return r
}
