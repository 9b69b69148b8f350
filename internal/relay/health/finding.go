// Package health defines the codes of findings, the relay's Snapshot, and the judge that decides its readiness.
// Its functions are pure. Package diagnose has the rules of "walpost status" and "walpost check".
package health

import (
	"time"

	"github.com/walpost/walpost/internal/base/problem"
)

// Severity orders findings.
type Severity string

// The severities, from the mildest.
const (
	Pass Severity = "pass" // checked, and as it should be
	Warn Severity = "warn" // events flow, but something needs attention
	Fail Severity = "fail" // events do not flow, or may be missing
)

// Worse says whether s is more severe than other.
func (s Severity) Worse(other Severity) bool { return s != other && (s == Fail || other == Pass) }

// Part is where a finding's cause lies.
type Part string

// The parts that are each checked by themselves.
const (
	Postgres Part = "postgres"
	Relay    Part = "relay"
	Kafka    Part = "kafka"
	Registry Part = "registry"
)

// Origin says how a relay knows of a finding. It is empty for one that follows from the relay's state.
type Origin string

// The origins.
const (
	RelayOnly Origin = "relay"  // no other process can detect it
	Surveyed  Origin = "survey" // the relay's periodic run of the checks of "walpost status", or a job's note
)

// Finding is one result of a check.
type Finding struct {
	// Code is a stable word for programs. A reason of /readyz is the code of its finding.
	Code     Code     `json:"code"`
	Severity Severity `json:"severity"`
	Part     Part     `json:"part"`
	// Text is one sentence with the cause or the value seen.
	Text string `json:"text"`
	// Next is the one command or step that resolves it, if there is any.
	Next *problem.Remedy `json:"next,omitempty"`
	// Role is who can take that step, such as "table owner".
	Role string `json:"role,omitempty"`

	// The rest is set for "walpost status", and Hint also for a statement with a remark in "walpost check".

	// Cause is Text in a few words, for the verdict.
	Cause string `json:"cause,omitempty"`
	// Hint is Next with its conditions and alternatives.
	Hint *problem.Remedy `json:"hint,omitempty"`

	// Since is when it began; zero: not known.
	Since  time.Time `json:"since,omitzero"`
	Impact Impact    `json:"-"`
	// Planned says that announced maintenance can explain it.
	Planned bool `json:"-"`
	// Origin is set in a relay's list of findings.
	Origin Origin `json:"-"`
	// Subject tells findings with one code apart: a gap, a job, an instance, a topic. It may be empty.
	Subject string `json:"-"`
}

// SameAs reports whether two findings have the same code and subject, however they are worded.
func (f *Finding) SameAs(other Finding) bool {
	return f.Code == other.Code && f.Subject == other.Subject
}
