package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/runner"
)

// relay is a running "walpost run".
type relay struct {
	*runner.Relay
	t *testing.T

	mu  sync.Mutex
	log []string
}

// start runs the relay with more flags; a later flag wins. It is killed when
// the test ends, and its log is shown if the test failed.
func (o *outbox) start(flags ...string) *relay {
	o.t.Helper()
	return o.startBinary(binary(o.t, false), nil, flags...)
}

func (o *outbox) startBinary(path string, env []string, flags ...string) *relay {
	o.t.Helper()
	args := append([]string{"run"}, o.flags()...)
	args = append(append(args, "--admin-listen", "127.0.0.1:0", "--log-format", "json"), flags...)
	return o.startCommand(path, nil, env, args...)
}

// startArgs runs a command of the binary for as long as the test, with its
// standard output going to out.
func (o *outbox) startArgs(out io.Writer, args ...string) *relay {
	o.t.Helper()
	return o.startCommand(binary(o.t, false), out, nil, args...)
}

func (o *outbox) startCommand(path string, out io.Writer, env []string, args ...string) *relay {
	o.t.Helper()
	r := &relay{t: o.t}
	var err error
	r.Relay, err = runner.Start(proc.Spec{Path: path, Args: args, Env: append(os.Environ(), env...), Dir: ".", Stdout: out, Line: func(line string) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.log = append(r.log, plain(line, args))
	}})
	must.OK(o.t, err)
	o.t.Cleanup(func() {
		r.End(syscall.SIGKILL)
		if o.t.Failed() {
			o.t.Logf("log of the relay:\n%s", r.logText())
		}
		for line := range strings.Lines(r.logText()) { // whatever a test does to a relay, it says what to do
			if strings.Contains(line, `"hint":""`) {
				o.t.Errorf("an empty hint: %s", line)
			}
			if strings.Contains(line, `,"key":`) && !strings.Contains(line, `"level":"debug"`) {
				o.t.Errorf("the key of an event: %s", line)
			}
		}
		if strings.Contains(r.logText(), "WARNING: DATA RACE") || strings.Contains(r.logText(), "panic:") {
			o.t.Errorf("data race or panic in the relay:\n%s", r.logText())
		}
	})
	return r
}

func (r *relay) logText() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.log, "\n")
}

// wait waits for the end and returns the exit code, -1 after a signal.
func (r *relay) wait() int {
	r.t.Helper()
	testkit.Await(r.t, "end of the relay", func() bool { return !r.Running() })
	return r.State().ExitCode()
}

func (r *relay) signal(s syscall.Signal) {
	r.t.Helper()
	if s == syscall.SIGSTOP { // after the signal alone it can run on for a moment
		must.OK(r.t, r.Freeze(r.t.Context()))
		return
	}
	must.OK(r.t, r.Signal(s))
}

// kill ends the relay with SIGKILL.
func (r *relay) kill() {
	r.t.Helper()
	r.signal(syscall.SIGKILL)
	r.wait()
}

// stop ends it with SIGTERM and demands a clean end.
func (r *relay) stop() {
	r.t.Helper()
	r.signal(syscall.SIGTERM)
	if code := r.wait(); code != 0 {
		r.t.Fatalf("exit code %d after SIGTERM", code)
	}
}

// get asks the admin listener. Its hints are plain, as in the log.
func (r *relay) get(path string) (code int, body []byte, err error) {
	code, body, err = r.Get(context.Background(), path)
	return code, []byte(plain(string(body), r.Args)), err
}

// status is the newest status; ok is false while there is none.
func (r *relay) status() (s admin.Status, ok bool) {
	code, body, err := r.get("/status.json")
	if err != nil || code != 200 || json.Unmarshal(body, &s) != nil {
		return s, false
	}
	return s, true
}

// await waits until the status is as wanted.
func (r *relay) await(what string, cond func(s admin.Status) bool) admin.Status {
	r.t.Helper()
	var last admin.Status
	testkit.Await(r.t, what, func() bool {
		if !r.Running() {
			r.t.Fatalf("the relay has ended (%v) while waiting for: %s", r.State(), what)
		}
		s, ok := r.status()
		last = s
		return ok && cond(s)
	})
	return last
}

func (r *relay) awaitReady() {
	r.t.Helper()
	r.await("readiness", func(s admin.Status) bool { return s.Ready })
}

// awaitPublished waits until this process has published n events and has none
// in flight.
func (r *relay) awaitPublished(n uint64) {
	r.t.Helper()
	r.await(fmt.Sprintf("%d published events", n), func(s admin.Status) bool {
		return s.Published.Events >= n && s.InFlight.Events == 0
	})
}

// reason waits until the relay is not ready for this reason.
func (r *relay) awaitReason(reason string) admin.Status {
	r.t.Helper()
	return r.await("reason "+reason, func(s admin.Status) bool {
		return !s.Ready && s.Reason != nil && *s.Reason == reason
	})
}
