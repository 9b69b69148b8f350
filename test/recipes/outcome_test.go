package recipes

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// patience is how long effects and findings may take.
const patience = 90 * time.Second

// outcome is the state that a page promises after its procedure. The zero value is a healthy, undisturbed installation.
type outcome struct {
	exit         int      // of "walpost status"
	findings     []string // all its finding codes
	failedWrites bool     // transactions may have failed during the procedure
	repeats      bool     // the topic may have an event twice; its effect must still be single
}

// finish checks that writes succeed, that each committed event has had one effect, and that status is as expected.
// It needs the writers, the relay and the consumer running, and stops the writers.
func (s *shop) finish(want outcome) {
	s.t.Helper()
	s.app.awaitWrites()
	s.app.stop()
	if failures := s.app.errors(); len(failures) > 0 && !want.failedWrites {
		s.t.Errorf("%d writes failed, the first with: %v", len(failures), failures[0])
	}
	s.awaitEffects()
	s.awaitStatus(want.exit, want.findings...)
	s.wantSingleEffects()
	if repeated := s.repeatedRecords(); len(repeated) > 0 && !want.repeats {
		s.t.Errorf("the topic repeats %d events, such as %s", len(repeated), repeated[0])
	}
}

// awaitFlow waits until new events have been written, and they and all earlier ones have had their effects.
func (s *shop) awaitFlow() {
	s.t.Helper()
	s.app.awaitWrites()
	s.awaitEffects()
}

// awaitEffects waits until the events that are committed by now have had their effects.
func (s *shop) awaitEffects() {
	s.t.Helper()
	const missingSQL = `select array(select unnest($1::text[]) except select event_id from effects order by 1)`
	events := s.app.events()
	conn := testkit.Connect(s.t, s.consumer.dsn)
	defer func() { _ = conn.Close(s.t.Context()) }()
	var missing []string
	err := testkit.AwaitFor(s.t.Context(), patience, 100*time.Millisecond, "the effects", func() (bool, error) {
		err := conn.QueryRow(s.t.Context(), missingSQL, events).Scan(&missing)
		return len(missing) == 0, err
	})
	if err != nil {
		s.t.Fatalf("%v: %d of %d are missing, such as %v\n%s",
			err, len(missing), len(events), missing[:min(3, len(missing))], s.statusText())
	}
}

// awaitEffectOf waits until one event has had its effect.
func (s *shop) awaitEffectOf(event string) {
	s.t.Helper()
	s.awaitTrue(consumerRole, `select exists (select from effects where event_id = $1)`, event)
}

// wantNothingMissing runs a verify command that has other findings than missing events, and returns its counts.
func (s *shop) wantNothingMissing(verify string) map[string]int {
	s.t.Helper()
	var report struct{ Counts map[string]int }
	must.OK(s.t, json.Unmarshal([]byte(s.shExit(3, relayRole, verify+" -o json").Stdout), &report))
	if report.Counts == nil || report.Counts["missing"] > 0 {
		s.t.Errorf("verify counts %v, want nothing missing", report.Counts)
	}
	return report.Counts
}

// wantSingleEffects checks that no event has had two effects.
func (s *shop) wantSingleEffects() {
	s.t.Helper()
	doubled := query[[]string](s, consumerRole, `select array(select event_id from effects group by 1 having count(*) > 1)`)
	if len(doubled) > 0 {
		s.t.Errorf("%d effects are doubled, such as that of %s", len(doubled), doubled[0])
	}
}

// repeatedRecords returns the event id of each record that repeats an earlier one in the topic.
func (s *shop) repeatedRecords() []string {
	s.t.Helper()
	var repeated []string
	seen := map[string]bool{}
	for _, record := range testkit.ReadAll(s.t, s.kafka.Addr(), s.topic) {
		id, isEvent := record.Header("id")
		if isEvent && seen[string(id)] {
			repeated = append(repeated, string(id))
		}
		seen[string(id)] = true
	}
	return repeated
}

// status runs "walpost status" as the relay's role, and returns its exit code and its sorted, distinct finding codes.
func (s *shop) status() (int, []string) {
	s.t.Helper()
	result := s.try(relayRole, "walpost status -o json")
	var report struct{ Findings []struct{ Code string } }
	if err := json.Unmarshal([]byte(result.Stdout), &report); err != nil {
		s.t.Fatalf("status: %v\n%s%s", err, result.Stdout, result.Stderr)
	}
	var codes []string
	for _, finding := range report.Findings {
		codes = append(codes, finding.Code)
	}
	slices.Sort(codes)
	return result.Code, slices.Compact(codes)
}

// statusText returns all that "walpost status" prints.
func (s *shop) statusText() string {
	s.t.Helper()
	return s.try(relayRole, "walpost status 2>&1").Stdout
}

// awaitStatus waits until status has that exit code and exactly those findings.
func (s *shop) awaitStatus(exit int, findings ...string) {
	s.t.Helper()
	want := slices.Sorted(slices.Values(findings))
	s.awaitReport(func(code int, got []string) bool { return code == exit && slices.Equal(got, want) })
}

// awaitFinding waits until status has that finding, among any others.
func (s *shop) awaitFinding(finding string) {
	s.t.Helper()
	s.awaitReport(func(_ int, got []string) bool { return slices.Contains(got, finding) })
}

func (s *shop) awaitReport(matches func(exit int, findings []string) bool) {
	s.t.Helper()
	err := testkit.AwaitFor(s.t.Context(), patience, time.Second, "the expected status", func() (bool, error) {
		return matches(s.status()), nil
	})
	if err != nil {
		exit, findings := s.status()
		s.t.Fatalf("%v: it exits with %d and has the findings %v\n%s", err, exit, findings, s.statusText())
	}
}
