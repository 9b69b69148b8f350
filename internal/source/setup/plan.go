package setup

import (
	"cmp"
	"context"
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot/catalog"
)

// Outcome is what a step does to its object.
type Outcome string

// The values of Outcome.
const (
	Created   Outcome = "created"
	Upgraded  Outcome = "upgraded"
	Unchanged Outcome = "unchanged"
	Later     Outcome = "later"
	Granted   Outcome = "granted"
)

// Item is one line of init's report.
type Item struct {
	Name   string  `json:"name"`   // table, publication, checkpoint, slot, cursor, relay or writer
	Object string  `json:"object"` // its own name
	State  Outcome `json:"state"`
	Note   string  `json:"note,omitempty"`
}

// phase orders the steps. Those of one phase run in the order in which they were planned.
type phase uint8

const (
	preparing phase = iota // questions, and work that cannot run in a transaction
	creating               // one transaction for the tables, the publication and the cursors
	finishing              // the slot, and whatever else must follow that commit
	granting               // one transaction for the grants
)

// Step is one part of a plan. All its fields are optional.
type Step struct {
	Item
	Warning *problem.Error

	phase   phase
	comment string                                // Print writes it before sql
	sql     []string                              // Apply and Print share these statements
	gap     checkpoint.Gap                        // what recordGap records
	run     func(*applier, context.Context) error // if set, Apply calls it instead of running sql
}

// newStep returns the step of an object that needs no change so far.
func newStep(in phase, name, object string) Step {
	return Step{phase: in, Item: Item{Name: name, Object: object, State: Unchanged}}
}

// planner collects steps. Each of its methods is in the file of the object that it plans.
type planner struct {
	Desired
	State
	script bool // the state is unknown, so State is that of an empty database
	steps  []Step
}

// Plan returns the steps that lead from a state to the desired one, or a refusal. With a nil state, the steps are
// for Print.
func Plan(d Desired, state *State) ([]Step, error) {
	p := &planner{Desired: d, script: state == nil}
	parts := []func() error{d.validate, p.planScriptStart}
	if state != nil {
		p.State = *state
		parts = []func() error{d.validate, p.checkRoles, p.checkServer}
	}
	if d.polls() {
		parts = append(parts, p.planTables, p.planOwnTables, p.planCursors, p.planGrants)
	} else {
		parts = append(parts, p.checkSlot, p.planTables, p.planPublication, p.planOwnTables, p.planSlot, p.planGrants)
	}
	for _, part := range parts {
		if err := part(); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(p.steps, func(a, b Step) int { return cmp.Compare(a.phase, b.phase) })
	return p.steps, nil
}

func (p *planner) add(s Step) { p.steps = append(p.steps, s) }

// unless returns the statements. In a script, they do nothing if the query finds a row.
func (p *planner) unless(query string, statements ...string) []string {
	if p.script {
		return []string{unlessSQL(query, statements...)}
	}
	return statements
}

func (p *planner) checkServer() error {
	switch {
	case p.server.refusal() != nil:
		return p.server.refusal()
	case p.polls() && p.server.standby:
		return newError(catalog.ErrServer, "the server is a read-only standby", "name the primary in postgres.dsn")
	case p.lockout != nil:
		return p.lockout.refusal(p.Desired)
	}
	return nil
}

// newError returns a refusal or a warning with a plain hint.
func newError(kind error, text, hint string) *problem.Error {
	return &problem.Error{Kind: kind, Text: text, Fix: problem.Plain(hint)}
}
