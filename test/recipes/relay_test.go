package recipes

import (
	"net/http"
	"path/filepath"
	"syscall"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/runner"
)

// startRelay starts "walpost run", and does not wait for it.
func (s *shop) startRelay() {
	s.t.Helper()
	s.startRelayWith(relayRole, "walpost run")
}

// startRelayWith starts the relay with a page's command line. A second relay needs its own --admin-listen.
func (s *shop) startRelayWith(as role, command string) {
	s.t.Helper()
	log := filepath.Join(s.dir, testkit.Unique("relay")+".log")
	relay, err := runner.Start(proc.Spec{
		Path: "bash",
		Args: []string{"-c", "exec " + s.localize(command)},
		Env:  append(s.environment(as), "WALPOST_LOG_FORMAT=json", "TMPDIR="+s.dir),
		Dir:  s.dir,
		Log:  log,
		Line: func(string) {}, // makes the runner read the listener's address from the log
	})
	must.OK(s.t, err)
	s.relay = relay
	s.t.Cleanup(func() {
		relay.End(syscall.SIGKILL)
		if s.t.Failed() {
			s.t.Logf("the last lines of %q:\n%s", command, proc.Tail(log, 15))
		}
	})
}

// stopRelay sends SIGTERM, and expects exit code 0.
func (s *shop) stopRelay() {
	s.t.Helper()
	must.OK(s.t, s.relay.Stop(s.t.Context(), time.Minute))
}

// restartRelayWith changes a variable of the configuration, and waits until a new relay is ready.
func (s *shop) restartRelayWith(variable, value string) {
	s.t.Helper()
	s.stopRelay()
	s.env[variable] = value
	s.startRelay()
	s.awaitReady()
}

// awaitReady waits until the relay's /readyz succeeds.
func (s *shop) awaitReady() {
	s.t.Helper()
	testkit.Await(s.t, "the relay to be ready", func() bool {
		if !s.relay.Running() {
			s.t.Fatalf("the relay has exited: %v", s.relay.State())
		}
		code, _, err := s.relay.Get(s.t.Context(), "/readyz")
		return err == nil && code == http.StatusOK
	})
}

// awaitRelayExit waits until the relay exits by itself, and checks its exit code.
func (s *shop) awaitRelayExit(code int) {
	s.t.Helper()
	testkit.Await(s.t, "the relay to exit", func() bool { return !s.relay.Running() })
	if got := s.relay.State().ExitCode(); got != code {
		s.t.Fatalf("the relay's exit code is %d, want %d", got, code)
	}
}
