package changes

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// layout is the way in which the relay's configuration selects its tables.
type layout string

const (
	pattern     layout = "pattern"
	connector   layout = "connector"
	singleTable layout = "single table"
)

// change is something that a person does to an installation.
type change struct {
	name     string
	variants []string
	layouts  []layout
	apply    func(*round, context.Context, step) error
}

var (
	withTenants = []layout{pattern, connector}
	anyLayout   = []layout{pattern, connector, singleTable}
)

// catalog lists the changes. The function of each explains its variants.
var catalog = []change{
	{"add", []string{"unpublished", "published", "column", "row-security"}, withTenants, (*round).addTenant},
	{"rename", []string{"selected", "away"}, withTenants, (*round).renameTenant},
	{"reset", []string{"unpublished", "published"}, withTenants, (*round).resetTenant},
	{"restore", []string{"unpublished", "published"}, withTenants, (*round).restoreTenant},
	{"break", []string{"column", "row-security"}, withTenants, (*round).breakTenant},
	{"drop-publication", []string{""}, anyLayout, (*round).dropPublication},
	{"hold", []string{"read-only", "elsewhere", "elsewhere-long", "early-event", "late-event"}, anyLayout, (*round).holdTransaction},
	{"lose-slot", []string{""}, anyLayout, (*round).loseSlot},
	{"rename-slot", []string{"mistyped", "kept", "rolled-back"}, anyLayout, (*round).renameSlot},
	{"switch-source", []string{""}, []layout{singleTable}, (*round).switchSource},
}

// step is one change with its circumstances.
type step struct {
	change
	variant  string
	tenant   int           // selects the tenant; 0 is the one that was changed last
	downtime string        // "stop" or "kill" if the relay is down during the change
	pause    time.Duration // after the change
	second   string        // one of secondFaults, or empty
	attended bool          // the operator resolves all findings before the next change
}

// removesRows reports whether the step puts a table's rows out of walpost's reach.
func (s step) removesRows() bool { return s.name == "reset" || s.variant == "away" }

// isDeployment reports whether the step changes the relay's configuration, which people do only while it is healthy.
func (s step) isDeployment() bool { return s.name == "rename-slot" || s.name == "switch-source" }

func (s step) String() string {
	text := strings.TrimSuffix(s.name+":"+s.variant, ":")
	if s.downtime != "" {
		text = s.downtime + "+" + text
	}
	if s.second != "" {
		text += " then " + s.second
	}
	if s.attended {
		text += ", operator"
	}
	return text
}

// plan is all that is drawn for a round.
type plan struct {
	number   int
	layout   layout
	owner    bool // the relay's role owns the tables and the publication
	declared bool // retention.only_walpost_deletes
	recovers bool // postgres.on_lost_slot is recover
	replicas bool // a second relay runs during the steps
	steps    []step
}

const stepsPerRound = 3

func pick[T any](dice *rand.Rand, from ...T) T { return from[dice.IntN(len(from))] }

// drawPlan returns the plan of a round, which depends on no other round.
func drawPlan(seed uint64, number int, needsSecondFault bool) plan {
	dice := rand.New(rand.NewPCG(seed, uint64(number)))
	if hasReplicas(number) && !needsSecondFault {
		return drawReplicas(dice, number)
	}
	for {
		p := drawFrom(dice, number)
		if !needsSecondFault || slices.ContainsFunc(p.steps, func(s step) bool { return s.second != "" }) {
			return p
		}
	}
}

func drawFrom(dice *rand.Rand, number int) plan {
	p := plan{
		number:   number,
		layout:   pick(dice, pattern, pattern, connector, connector, singleTable),
		owner:    pick(dice, true, false),
		declared: pick(dice, true, false),
	}
	polls := false
	for len(p.steps) < stepsPerRound {
		c := pick(dice, catalog...)
		last := len(p.steps) == stepsPerRound-1
		needsSlot := c.name != "hold" && c.name != "switch-source"
		if !slices.Contains(c.layouts, p.layout) || polls && needsSlot || last && c.name == "hold" {
			continue
		}
		if c.name == "switch-source" {
			polls = !polls
		}
		s := step{
			change:   c,
			variant:  pick(dice, c.variants...),
			tenant:   pick(dice, 0, 0, 1, 2),
			downtime: pick(dice, "", "", "stop", "kill"),
			pause:    time.Duration(dice.IntN(1500)) * time.Millisecond,
		}
		s.attended = last || s.isDeployment() || c.name != "hold" && pick(dice, true, false)
		p.steps = append(p.steps, s)
	}
	p.recovers = pick(dice, true, false) // drawn last, so that a seed keeps its steps
	for i, s := range p.steps {
		if p.recovers && s.name == "lose-slot" && pick(dice, true, true, false) {
			p.steps[i].second = pick(dice, secondFaults...)
		}
	}
	return p
}

func (p plan) String() string {
	var steps []string
	for _, s := range p.steps {
		steps = append(steps, s.String())
	}
	return fmt.Sprintf("round %d (%s, owner=%t, declared=%t, recovers=%t, replicas=%t): %s",
		p.number, p.layout, p.owner, p.declared, p.recovers, p.replicas, strings.Join(steps, ", "))
}
