package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/relaytest"
)

// relay is a running "walpost run", with the assertions of this package.
type relay struct {
	*relaytest.Relay
	t *testing.T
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
	r := &relay{t: o.t, Relay: relaytest.Start(o.t, proc.Spec{Path: path, Args: args, Env: append(os.Environ(), env...), Dir: ".", Stdout: out})}
	o.t.Cleanup(func() {
		r.End(syscall.SIGKILL)
		for line := range strings.Lines(r.Log()) { // whatever a test does to a relay, it says what to do
			if strings.Contains(line, `"hint":""`) {
				o.t.Errorf("an empty hint: %s", line)
			}
		}
	})
	return r
}

// logText returns the log without the flags that hints repeat.
func (r *relay) logText() string { return plain(r.Log(), r.Args) }

// wait waits for the end and returns the exit code, -1 after a signal.
func (r *relay) wait() int {
	r.t.Helper()
	return r.AwaitExit()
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
	r.Await(what, func() bool {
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

// awaitFence waits until the relay has a fence. A new cluster has no transaction coordinator at first.
func (r *relay) awaitFence() {
	r.t.Helper()
	r.await("fencing", func(s admin.Status) bool { return s.Protection.Fence == nil })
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

// zombie runs the story; quiet is called when the second instance has published everything.
func zombie(o *outbox, quiet func()) {
	t := o.t
	o.createTopic("order")
	first := o.start()
	first.awaitReady()
	o.insertMany("order", 1, 30_000, 997)
	o.awaitUnderWay("order", 3_000)
	first.signal(syscall.SIGSTOP)
	second := o.start()
	second.await("the takeover", func(s admin.Status) bool { return s.Slot.Streaming })
	o.insertMany("order", 30_001, 1_000, 997)
	o.awaitConfirmed()
	quiet()
	first.signal(syscall.SIGCONT)
	testkit.Await(t, "the end or the retreat of the frozen instance", func() bool {
		if !first.Running() {
			return true
		}
		s, ok := first.status()
		return ok && s.State == "waiting_for_slot" && s.InFlight.Events == 0
	})
	if !first.Running() {
		if code := first.wait(); code != 5 {
			t.Errorf("the frozen instance ended with code %d, want 5", code)
		}
	}
	o.awaitConfirmed()
	second.stop()
	o.noRepeats("order", 31_000)
}

func (r *relay) awaitSaid(text string) {
	r.t.Helper()
	testkit.Await(r.t, "the message "+text, func() bool {
		running := r.Running()
		said := strings.Contains(r.logText(), text)
		if !running && !said {
			r.t.Fatalf("the relay has ended (%v) while waiting for: %s", r.State(), text)
		}
		return said
	})
}

// stallAt is the environment of a relay that reads no further than its nth event. So a kill in a transaction is never too late.
func stallAt(n int) string { return fmt.Sprintf("%s=relay.in-transaction=stall@%d", failpoint.Env, n) }

// failpoints is the program with the failpoints in it.
func failpoints(t *testing.T) string {
	t.Helper()
	return testkit.Program(t, "cmd/walpost", append([]string{"-tags=failpoint"}, testkit.RaceFlag()...)...)
}

// died waits for the crash at the point, and for nothing else.
func (r *relay) died(point string) {
	r.t.Helper()
	testkit.Await(r.t, "the crash at "+point, func() bool { return !r.Running() })
	status, ok := r.State().Sys().(syscall.WaitStatus)
	if !ok || !status.Signaled() || status.Signal() != syscall.SIGKILL {
		r.t.Fatalf("the relay ended otherwise than by a crash at %s: %v", point, r.State())
	}
	if n := strings.Count(r.logText(), "failpoint "+point+": crash at hit "); n != 1 {
		r.t.Fatalf("the relay was killed, and came to %s %d times", point, n)
	}
}

// startMapped runs the relay with columns mapped in a file: columns is YAML in
// one line.
func (o *outbox) startMapped(columns string, flags ...string) *relay {
	o.t.Helper()
	file := filepath.Join(o.t.TempDir(), "walpost.yaml")
	text := "postgres:\n  tables:\n    - name: " + o.table + "\n      columns: " + columns + "\n"
	must.OK(o.t, os.WriteFile(file, []byte(text), 0o600))
	table := o.table
	defer func() { o.table = table }()
	o.table = "" // the file names it
	return o.start(append([]string{"--config", file}, flags...)...)
}

// code asks the admin listener for a path's status code and body.
func (r *relay) code(path string) (int, string) {
	r.t.Helper()
	code, body, err := r.get(path)
	must.OK(r.t, err)
	return code, string(body)
}

// probesWhileHolding checks what the probes answer while the relay holds.
func (r *relay) probesWhileHolding(reason string) {
	r.t.Helper()
	if code, body := r.code("/readyz"); code != 503 || !strings.Contains(body, reason) {
		r.t.Errorf("/readyz: %d %q, want 503 with %s", code, body, reason)
	}
	if code, body := r.code("/livez"); code != 200 {
		r.t.Errorf("/livez: %d %q, want 200", code, body)
	}
}

// metric is the value of a series, 0 if there is none.
func (r *relay) metric(series string) float64 {
	r.t.Helper()
	_, body := r.code("/metrics")
	pattern := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + `(?:\{[^}]*\})? (\S+)$`)
	total := 0.0
	for _, m := range pattern.FindAllStringSubmatch(body, -1) {
		v, err := strconv.ParseFloat(m[1], 64)
		must.OK(r.t, err)
		total += v
	}
	return total
}

// holdOf finds the hold of a topic with that reason.
func holdOf(s admin.Status, topicName, reason string) (diagnose.Hold, bool) {
	for _, h := range s.Holds {
		if value(h.Topic) == topicName && h.Reason == reason {
			return h, true
		}
	}
	return diagnose.Hold{}, false
}

// readyz asks /readyz.
func (r *relay) readyz(query string) (code int, body struct {
	Ready     bool
	State     string
	Reason    string
	HolderPID int32 `json:"holder_pid"`
}) {
	r.t.Helper()
	code, data, err := r.get("/readyz" + query)
	must.OK(r.t, err)
	if err := json.Unmarshal(data, &body); err != nil {
		r.t.Fatalf("%s: %v", data, err)
	}
	return code, body
}

// wantExit waits for the end of the relay with that code, and demands that its
// last words are two lines with these in them.
func (r *relay) wantExit(code int, words, hint string) {
	r.t.Helper()
	if got := r.wait(); got != code {
		r.t.Errorf("exit code %d, want %d", got, code)
	}
	lines := strings.Split(r.logText(), "\n")
	last := lines[max(len(lines)-2, 0):]
	if len(last) < 2 || !strings.HasPrefix(last[0], "error: ") || !strings.Contains(last[0], words) ||
		!strings.HasPrefix(last[1], "hint: ") || !strings.Contains(last[1], hint) {
		r.t.Errorf("last lines are %q, want an error with %q and a hint with %q", last, words, hint)
	}
}

// awaitWaiting waits until the relay is a standby, and checks what its probes
// say.
func (o *outbox) awaitWaiting(r *relay) {
	o.t.Helper()
	r.await("waiting for the slot", func(s admin.Status) bool {
		return s.State == "waiting_for_slot" && s.StandbyReady && s.Slot.ActivePID != nil
	})
	holder := query[int32](o, `select active_pid from pg_replication_slots where slot_name = $1`, o.slot)
	code, body := r.readyz("")
	if code != 503 || body.Ready || body.State != "waiting_for_slot" || body.Reason != "waiting_for_slot" || body.HolderPID != holder {
		o.t.Errorf("readyz: %d %+v, want 503 with the holder's PID %d", code, body, holder)
	}
	if code, body := r.readyz("?standby=ok"); code != 200 || !body.Ready {
		o.t.Errorf("readyz?standby=ok: %d %+v", code, body)
	}
	if code, _, err := r.get("/livez"); code != 200 || err != nil {
		o.t.Errorf("livez: %d, %v", code, err)
	}
}

func (r *relay) awaitStream() {
	r.t.Helper()
	r.await("the stream", func(s admin.Status) bool { return s.Slot.Streaming })
}
