package recipes

import (
	"net/http"
	"time"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/relaytest"
)

// startRelay starts "walpost run", and does not wait for it.
func (s *shop) startRelay() {
	s.t.Helper()
	s.startRelayWith(relayRole, "walpost run")
}

// startRelayWith starts the relay with a page's command line. A second relay needs its own --admin-listen.
func (s *shop) startRelayWith(as role, command string) {
	s.t.Helper()
	s.relay = relaytest.Start(s.t, proc.Spec{
		Path: "bash",
		Args: []string{"-c", "exec " + s.localize(command)},
		Env:  append(s.environment(as), "WALPOST_LOG_FORMAT=json", "TMPDIR="+s.dir),
		Dir:  s.dir,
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
	s.relay.Await("the relay to be ready", func() bool {
		code, _, err := s.relay.Get(s.t.Context(), "/readyz")
		return err == nil && code == http.StatusOK
	})
}

// awaitRelayExit waits until the relay exits by itself, and checks its exit code.
func (s *shop) awaitRelayExit(code int) {
	s.t.Helper()
	if got := s.relay.AwaitExit(); got != code {
		s.t.Fatalf("the relay's exit code is %d, want %d", got, code)
	}
}
