package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/slot"
)

// Code identifies a kind of finding. It is a struct so that a mistyped string does not compile. The zero value is no finding.
type Code struct{ name string }

// ParseCode returns the code with a name that was stored or received. A newer relay can send one that is not in the table.
func ParseCode(name string) Code { return Code{name} }

func (c Code) String() string { return c.name }

// MarshalText implements encoding.TextMarshaler.
func (c Code) MarshalText() ([]byte, error) { return []byte(c.name), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (c *Code) UnmarshalText(name []byte) error {
	c.name = string(name)
	return nil
}

// Impact is what a finding means for events.
type Impact int

// The impacts, from the mildest.
const (
	Attention Impact = iota // events flow
	Loses                   // events flow, and earlier ones may be missing
	Delays                  // some events wait
	Stops                   // no events flow
)

// Who can take a next step.
const (
	ByOperator = "walpost operator"
	ByRelay    = "the relay's PostgreSQL role"
	ByOwner    = "table owner"
	ByDBA      = "PostgreSQL administrator"
	ByKafka    = "Kafka administrator"
)

// Alert is the severity of a finding in the gauge walpost_finding and in the alerts.
type Alert string

// The severities of alerts.
const (
	Page    Alert = "page"   // events are late, misrouted or may be lost
	Ticket  Alert = "ticket" // any other fault
	NoAlert Alert = "none"   // not a fault
)

// Kind is what all findings with one code have in common.
type Kind struct {
	Part    Part
	Impact  Impact
	Alert   Alert
	Planned bool            // announced maintenance can explain it
	Role    string          // who takes the next step
	Cause   string          // a few words for the verdict
	Meaning string          // Markdown, for the reference page
	Next    *problem.Remedy // applies unless a finding has a more specific one
}

var kinds = map[Code]Kind{}

func define(name string, k Kind) Code {
	if _, twice := kinds[Code{name}]; twice {
		panic("health: the code " + name + " is defined twice")
	}
	kinds[Code{name}] = k
	return Code{name}
}

// Codes returns all codes in alphabetical order.
func Codes() []Code {
	return slices.SortedFunc(maps.Keys(kinds), func(a, b Code) int { return strings.Compare(a.name, b.name) })
}

// Kind returns the code's row of the table. An unknown code is assumed to stop events.
func (c Code) Kind() Kind {
	if k, ok := kinds[c]; ok {
		return k
	}
	return Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "the relay reports " + c.name}
}

// Recurs reports whether a new session starts well despite this fault, and fails when it reaches the same position.
func (c Code) Recurs() bool {
	return slices.Contains([]Code{MappingMismatch, Undecodable, ProtocolError, UnsendableRow, RegistryUnreachable, Unexpected, PostgresRefuses, DiskFull, TableLocked}, c)
}

// NewFinding returns the finding with a text and a hint, and with what the code implies.
func NewFinding[A problem.Advice](code Code, text string, hint A) Finding {
	k := code.Kind()
	f := Finding{Code: code, Part: k.Part, Text: text, Role: k.Role, Cause: k.Cause, Planned: k.Planned}
	f.Advise(problem.AsRemedy(hint))
	if f.Hint == nil || code == MappingMismatch { // its hint ends with a last resort that can lose events
		f.Next = k.Next.Next()
	}
	if code == PostgresRefuses {
		f.Cause = cmp.Or(refusalCause(text), f.Cause)
	}
	f.SetImpact(k.Impact)
	return f
}

// FindingOf returns the finding with an error's text and hint.
func FindingOf(code Code, err error) Finding {
	return NewFinding(code, err.Error(), problem.RemedyOf(err))
}

// Alert returns the severity of the finding's alert. A fault that stops only a check, and no events, does not page.
func (f *Finding) Alert() Alert {
	k := f.Code.Kind()
	switch {
	case k.Alert == Page && f.Impact == Attention && k.Impact > Attention:
		return Ticket
	case k.Alert == Ticket && f.Impact > k.Impact:
		return Page
	}
	return k.Alert
}

// SetImpact sets the impact, and the severity that follows from it.
func (f *Finding) SetImpact(impact Impact) {
	if f.Impact, f.Severity = impact, Fail; impact == Attention {
		f.Severity = Warn
	}
}

// Advise sets the hint, and makes its first step the next step.
func (f *Finding) Advise(hint *problem.Remedy) {
	f.Hint = hint
	f.Next = hint.Next()
}

// SetCommand makes a command the next step.
func (f *Finding) SetCommand(c walpost.Command) { f.Next = problem.Run(c) }

// WithCommand returns the finding with a command as its next step.
func (f Finding) WithCommand(c walpost.Command) Finding {
	f.SetCommand(c)
	return f
}

// WithFlags returns the finding with the relay's flags in its commands.
func (f Finding) WithFlags(flags problem.Flags) Finding {
	f.Next = f.Next.With(flags)
	f.Hint = f.Hint.With(flags)
	return f
}

// EndTransaction makes ending a transaction the next step. A prepared one has no single command.
func (f *Finding) EndTransaction(p *slot.Pinner) {
	f.Role = ByDBA
	f.Next = problem.SQL(p.End())
	if p.Prepared != "" {
		f.Next = problem.Plain(p.End())
	}
}
