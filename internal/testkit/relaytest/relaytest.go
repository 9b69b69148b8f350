// Package relaytest runs walpost's process for the duration of a test, and checks its log afterwards.
// Programs that have no *testing.T use package runner.
package relaytest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/runner"
)

// Relay is a process of walpost that belongs to a test, usually "walpost run".
type Relay struct {
	*runner.Relay
	// Quiet keeps a failed test from showing the log, for a test that shows the relevant part itself.
	Quiet bool

	t   *testing.T
	log testkit.Output
}

// Start starts the process, and kills it when the test ends. The test fails if the log then has a data race,
// a panic or an event's key. A failed test shows the log.
func Start(t *testing.T, spec proc.Spec) *Relay {
	t.Helper()
	r := &Relay{t: t}
	forward := spec.Line
	spec.Line = func(line string) {
		_, _ = fmt.Fprintln(&r.log, line)
		if forward != nil {
			forward(line)
		}
	}
	var err error
	r.Relay, err = runner.Start(spec)
	must.OK(t, err)
	t.Cleanup(func() {
		r.End(syscall.SIGKILL)
		for line := range strings.Lines(r.Log()) {
			if defect := defectIn(line); defect != "" {
				t.Errorf("%s in the relay's log: %s", defect, line)
			}
		}
		if t.Failed() && !r.Quiet {
			t.Logf("log of %s %q:\n%s", spec.Path, spec.Args, r.Log())
		}
	})
	return r
}

// defectIn names the defect that a line of the log reveals, if any. It finds keys only in the JSON format.
func defectIn(line string) string {
	switch {
	case strings.Contains(line, "WARNING: DATA RACE"):
		return "data race"
	case strings.Contains(line, "panic:"):
		return "panic"
	case strings.Contains(line, `,"key":`) && !strings.Contains(line, `"level":"debug"`):
		return "event key"
	}
	return ""
}

// Log returns what the process has written to standard error so far, without the last newline.
func (r *Relay) Log() string { return strings.TrimSuffix(r.log.String(), "\n") }

// Await waits for a condition, and fails the test if the process exits first.
func (r *Relay) Await(what string, condition func() bool) {
	r.t.Helper()
	testkit.Await(r.t, what, func() bool {
		if !r.Running() {
			r.t.Fatalf("the relay exited (%v) while the test waited for: %s", r.State(), what)
		}
		return condition()
	})
}

// AwaitExit waits until the process exits. It returns the exit code, or -1 after a signal.
func (r *Relay) AwaitExit() int {
	r.t.Helper()
	testkit.Await(r.t, "the relay to exit", func() bool { return !r.Running() })
	return r.State().ExitCode()
}
