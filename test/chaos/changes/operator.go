package changes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/testkit/runner"
)

var errStuck = errors.New("the next step does not help")

// disorderCode is the finding which warns that events may be reordered and repeated.
const disorderCode = "backfill_late"

// recoveredCode is the ticket after a relay has recreated its slot.
const recoveredCode = "slot_recovered"

// finding is an entry of "walpost status", or of the relay's /status.json.
type finding struct {
	Code, Text, Next, Hint string
	Detail                 string // the Text of /status.json
}

// steps returns the next step if it is a bare command, and otherwise the hint, which also has the further steps.
func (f finding) steps() string {
	if strings.HasPrefix(f.Next, "walpost ") || strings.HasPrefix(f.Next, "select ") || f.Next == "" || f.Hint == "" {
		return f.Next
	}
	return f.Hint
}

// remedies has what the operator does about a code. For any other code, the operator waits.
var remedies = map[string]func(*round, context.Context, finding) error{
	"no_relay":          (*round).runNext,
	"slot_missing":      (*round).recoverSlot,
	"slot_lost":         (*round).recoverSlot,
	recoveredCode:       (*round).acknowledge,
	"publication":       (*round).runNext,
	"gap_unproven":      (*round).runNext,
	"abandoned_reader":  (*round).runNext,
	"gap":               (*round).repairAndRunNext,
	disorderCode:        (*round).repairAndRunNext,
	"table":             (*round).repairAndRunNext,
	"table_unpublished": (*round).repairAndRunNext,
	"not_permitted":     (*round).repairAndRunNext,
	"quarantined":       (*round).repairAndRunNext,
	"wrong_slot":        func(r *round, _ context.Context, _ finding) error { return r.rollBackSlot() },
}

// restoreFlow lets the operator work until the status is healthy and every open tenant's events flow.
func (r *round) restoreFlow(ctx context.Context) error {
	began := time.Now()
	err := r.operate(ctx, func(context.Context) bool {
		return !slices.ContainsFunc(r.tenants, func(t *tenant) bool { return !t.closed && !r.hasFlowed(t.name, began) })
	})
	if err == nil {
		err = r.readTopic(ctx)
		r.endIncident()
	}
	return err
}

// endIncident ends the time in which an outage or a warning excuses anything.
func (r *round) endIncident() {
	now := time.Now()
	if r.warned.Swap(false) {
		r.history.warnings = append(r.history.warnings, period{r.lastHealthy, now})
	}
	r.lastHealthy = now
	r.outage = time.Time{}
}

// operate takes the next steps that status names until status is healthy and done is true. If only done stays false,
// the operator has no reason to act, and the judge finds what is wrong.
func (r *round) operate(ctx context.Context, done func(context.Context) bool) error {
	deadline := time.Now().Add(r.opt.Patience)
	tried := map[string]bool{}
	for ; ctx.Err() == nil; pause(ctx, time.Second) {
		await(ctx, 8*checkInterval, func() bool { return r.isStatusDue(ctx, done) })
		finished := done(ctx)
		observed := r.hasObservedFlow()
		first, err := r.status(ctx)
		expired := time.Now().After(deadline)
		switch {
		case err != nil, first.Code == "" && (finished || expired):
			return err
		case expired:
			return fmt.Errorf("%w: %s: %s; next: %s", errStuck, first.Code, first.Text, first.Next)
		case remedies[first.Code] != nil && (observed || r.isOutage(first)):
			r.attend(ctx, first)
			if !tried[first.Code] { // a new kind of step is progress
				tried[first.Code] = true
				deadline = time.Now().Add(r.opt.Patience)
			}
		}
	}
	return context.Cause(ctx)
}

// isStatusDue reports whether the relay's own findings suggest that the operator has finished or can act. It saves
// most runs of "walpost status", which would cost more CPU time than the rest of a round.
func (r *round) isStatusDue(ctx context.Context, done func(context.Context) bool) bool {
	if !r.outage.IsZero() && r.lacksSlot(ctx) {
		r.interrupt(time.Now())
	}
	if !r.relay.Running() {
		return true
	}
	found := r.relayFindings(ctx)
	if len(found) == 0 {
		return done(ctx)
	}
	return remedies[found[0].Code] != nil && (r.isOutage(found[0]) || r.hasObservedFlow())
}

// attend applies a finding's remedy. If that fails, the next status shows whether it matters.
func (r *round) attend(ctx context.Context, f finding) {
	began := time.Now()
	err := remedies[f.Code](r, ctx, f)
	r.log.Printf("OPERATOR attended to %s: %.200v", f.Code, err)
	switch {
	case errors.Is(err, errNoStep):
	case r.isOutage(f):
		r.interrupt(began)
	default:
		r.history.interruptions = append(r.history.interruptions, period{began, began})
	}
}

// isOutage reports whether a finding is the expected result of a change that stops all tables.
func (r *round) isOutage(f finding) bool {
	return !r.outage.IsZero() && slices.Contains([]string{"no_relay", "slot_missing", "slot_lost", "publication", "wrong_slot"}, f.Code)
}

// hasObservedFlow reports whether the untouched table has flowed since the last interruption, or has already waited too long.
// An operator who acted before that would hide that one table's trouble stalls the others.
func (r *round) hasObservedFlow() bool {
	since := r.history.interruptions[len(r.history.interruptions)-1].to
	return r.quiet || r.hasFlowed(untouched, since) || time.Since(since) > r.mayWait()+checkInterval
}

// status returns the first finding of "walpost status", which is zero if there is none.
func (r *round) status(ctx context.Context) (finding, error) {
	result, failure := r.walpost(ctx, "status", "-o", "json")
	var report struct{ Findings []finding }
	if err := json.Unmarshal([]byte(result.Stdout), &report); err != nil {
		return finding{}, errors.Join(errStuck, failure, err)
	}
	r.noteWarnings(report.Findings)
	if slices.Equal(report.Findings, r.logged) && len(r.logged) > 0 {
		return r.logged[0], nil
	}
	r.logged = report.Findings
	for i, f := range report.Findings {
		r.log.Printf("status %d: %s: %s; NEXT: %s", i+1, f.Code, f.Text, f.Next)
	}
	if len(report.Findings) == 0 {
		r.log.Print("status: healthy")
		return finding{}, failure
	}
	return report.Findings[0], nil
}

// relayFindings returns the running relay's findings, if it responds.
func (r *round) relayFindings(ctx context.Context) []finding {
	ctx, cancel := context.WithTimeout(ctx, checkInterval)
	defer cancel()
	var report struct{ Findings []finding }
	if _, body, err := runner.Get(ctx, r.admin, "/status.json"); err != nil || json.Unmarshal(body, &report) != nil {
		return nil
	}
	// The relay keeps an acknowledged ticket until its next survey.
	return slices.DeleteFunc(report.Findings, func(f finding) bool { return f.Code == recoveredCode })
}

// recoverSlot takes the next step for a lost slot, unless the relay is about to recreate it.
func (r *round) recoverSlot(ctx context.Context, f finding) error {
	if r.plan.recovers && r.relay.Running() {
		return errNoStep
	}
	return r.runNext(ctx, f)
}

// acknowledge closes a ticket. The judge takes the place of "walpost verify".
func (r *round) acknowledge(ctx context.Context, _ finding) error {
	_, err := r.walpost(ctx, "maintenance", "acknowledge", "--reason", "expected")
	return err
}

func (r *round) noteWarnings(findings []finding) {
	if slices.ContainsFunc(findings, func(f finding) bool { return f.Code == disorderCode }) {
		r.warned.Store(true)
	}
}

// repairAndRunNext repairs the broken tables that a finding names, and then takes its next step.
func (r *round) repairAndRunNext(ctx context.Context, f finding) error {
	repaired := false
	for _, t := range r.tenants {
		if t.defect == "" || !t.isNamedIn(f) || !defects[t.defect].symptom.MatchString(f.Text+f.steps()) {
			continue
		}
		r.schemaMu.Lock()
		err := r.setDefect(ctx, t, "")
		r.schemaMu.Unlock()
		if err != nil {
			return err
		}
		repaired = true
	}
	if err := r.runNext(ctx, f); !repaired || !errors.Is(err, errNoStep) {
		return err
	}
	return nil
}

var (
	errNoStep = errors.New("the finding names no command or statement")

	commandPattern   = regexp.MustCompile(`^walpost ([^;,]+)$|"walpost ([^"]+)"`)
	giveUpPattern    = regexp.MustCompile(`"walpost recover [^"]*--give-up[^"]*"`)
	statementPattern = regexp.MustCompile(`grant (?:usage|select) on [^;]+? to "?\w+"?|alter publication \S+ add table (?:[\w".]+, )*[\w".]*[\w"]`)
)

// runNext runs the SQL statements in a finding's next step, and then its first command. Given the choice,
// the operator gives up the events of a closed tenant.
func (r *round) runNext(ctx context.Context, f finding) error {
	err := errNoStep
	if statements := statementPattern.FindAllString(f.steps(), -1); statements != nil {
		err = r.exec(ctx, strings.Join(statements, "; "))
	}
	match := commandPattern.FindStringSubmatch(strings.ReplaceAll(f.steps(), `as "walpost`, "as")) // such a command is only mentioned
	if slices.ContainsFunc(r.tenants, func(t *tenant) bool { return t.closed && t.isNamedIn(f) }) && giveUpPattern.MatchString(f.steps()) {
		match = commandPattern.FindStringSubmatch(giveUpPattern.FindString(f.steps()))
	}
	if match == nil {
		return err
	}
	args := strings.Fields(match[1] + match[2])
	if args[0] != "run" {
		_, err = r.walpost(ctx, args...)
	} else if !r.relay.Running() {
		err = r.startRelay()
	}
	return err
}
