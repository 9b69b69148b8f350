package status

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
)

const (
	// surveyTimeout bounds one survey.
	surveyTimeout = time.Minute
	// surveyInterval is the time between surveys that find nothing.
	surveyInterval = time.Hour
	// resurveyInterval is the time until a survey whose finding pages, or that got no answer, is repeated.
	resurveyInterval = 30 * time.Second
	// ticketInterval is the time until a survey with milder findings is repeated.
	ticketInterval = 5 * time.Minute
	// surveyDelay is the time from a start, or from a request, to the survey.
	surveyDelay = 10 * time.Second
)

// surveyLock makes the relays of several shares take turns, so that their surveys need one connection.
var surveyLock sync.Mutex

// SurveyJob returns the job that runs the checks of "walpost status" in the active relay, hourly and on request, so that
// their findings reach the metrics.
func (g *Gatherer) SurveyJob(snapshot func() health.Snapshot, request job.Signal) job.Job {
	current := func() diagnose.Status {
		return diagnose.StatusFrom(snapshot(), nil)
	}
	return scheduleSurvey(request, func(ctx context.Context) ([]health.Finding, error) { return g.survey(ctx, current) })
}

// scheduleSurvey returns a job that repeats survey sooner if it fails or has findings.
func scheduleSurvey(request job.Signal, survey func(context.Context) ([]health.Finding, error)) job.Job {
	run := func(ctx context.Context, turn *job.Turn) ([]health.Finding, error) {
		surveyLock.Lock()
		defer surveyLock.Unlock()
		began := time.Now()
		found, err := survey(ctx)
		interval := surveyInterval
		if err != nil || slices.ContainsFunc(found, func(f health.Finding) bool { return f.Alert() == health.Page }) {
			interval = resurveyInterval
		} else if len(found) > 0 {
			interval = ticketInterval
		}
		turn.Next = max(interval, 20*time.Since(began)) // slow queries run less often
		return found, err
	}
	return job.Job{Name: "survey", When: job.Active, Every: time.Second, Wake: request, Delay: surveyDelay, DuringDrain: true, Optional: true, Run: run}
}

// survey runs the checks of "walpost status" for a running relay, and returns the findings that its state does not show.
func (g Gatherer) survey(ctx context.Context, current func() diagnose.Status) ([]health.Finding, error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	before := current()
	last := before
	g.Config = g.Config.ForShare(before.Slot.Name)
	g.surveying = true
	g.Instance = func(context.Context) *diagnose.Status {
		last = current()
		return &last
	}
	f, err := g.Gather(ctx)
	if err != nil {
		return nil, err
	}
	if f.Unreachable != nil {
		return nil, f.Unreachable
	}
	return diagnose.Survey(f, append(before.Codes(health.Surveyed), last.Codes(health.Surveyed)...)), nil
}
