package problem

import (
	"errors"
	"fmt"
	"testing"

	"github.com/walpost/walpost/internal/base/walpost"
)

func inSlot(c walpost.Command) walpost.Command { return c.For("--slot s") }

func wantText(t *testing.T, r *Remedy, want string) {
	t.Helper()
	if got := r.String(); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

var sample = If("it is new", "run %q", walpost.Init).Else("Otherwise run %q", walpost.Recover).Warn("%d %% wait", 5).
	Then("Then check %s", `"walpost status" %s`).Or("or %s", Run(walpost.GiveUp.With("it's lost")))

const (
	sampleNext = `if it is new, run "walpost init --slot s". Otherwise run "walpost recover --slot s"; 5 % wait`
	sampleRest = `Then check "walpost status" %s; or walpost recover --slot s --give-up 'it'\''s lost'`
)

func TestNextStepAndFlagsSurviveWrappingAndSending(t *testing.T) {
	t.Parallel()
	wrapped := errors.Join(errors.New("other"), fmt.Errorf("start: %w", &Error{Err: New("lost", sample)}))
	for _, r := range []*Remedy{sample, RemedyOf(wrapped), sample.Export().Remedy("")} {
		wantText(t, r.With(inSlot), sampleNext+". "+sampleRest)
		wantText(t, r.Next().With(inSlot), sampleNext)
		wantText(t, r.After(r.Next()).With(inSlot), sampleRest)
	}
}

func TestHintWithoutStepsStaysWhole(t *testing.T) {
	t.Parallel()
	const hint = `run "walpost init". Or wait`
	wantText(t, Steps(nil).Remedy(hint).Next().With(inSlot), hint)
}

func TestAfterOmitsOnlyADescriptionOfTheShownCommand(t *testing.T) {
	t.Parallel()
	described := Describe("%q backfills", walpost.Recover)
	wantText(t, described.Or("or wait").After(Run(walpost.RecoverOffline)), "or wait")
	wantText(t, described.After(Run(walpost.Run)), described.String())
	for _, r := range []*Remedy{nil, described.Warn("it repeats events"), Do("fix it, then run %q", walpost.Recover), Run(walpost.Recover.ForGap(4))} {
		wantText(t, r.After(Run(walpost.Recover.ForGap(41))), r.String())
	}
}
