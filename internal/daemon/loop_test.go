package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/wire"
)

// script implements steps. Each takes a second and ends with the next outcome, and each instance publishes ten events.
type script struct {
	endpoint *Endpoint
	outcomes []Outcome
	pending  bool // no operator acts
}

func (s *script) next() Outcome {
	time.Sleep(time.Second)
	o := s.outcomes[0]
	s.outcomes = s.outcomes[1:]
	if o.Reason != (health.Code{}) {
		o.Err = errCause
	}
	return o
}

func (s *script) runInstance(_, _ context.Context, _ time.Duration, _ bool) Outcome {
	time.Sleep(time.Second)
	if r := s.outcomes[0].Result; r == Unreachable || r == NoTable {
		return s.next()
	}
	state := health.Snapshot{State: health.Streaming, Ready: true, EventsReceived: 10, EventsPublished: 10}
	defer s.endpoint.Attach(&wire.Instance{Snapshot: func() health.Snapshot { return state }, Live: func() error { return nil }})()
	s.endpoint.opt.Metrics["orders"].EventReceived(10)
	return s.next()
}

func (s *script) recoverSlot(context.Context) Outcome { return s.next() }
func (s *script) releaseWAL(context.Context) Outcome  { return s.next() }

func (s *script) inspect(context.Context) (status.Decision, error) {
	return status.Decision{Pending: s.pending}, nil
}

// start runs the loop. Its server does not accept connections, because that would stop the virtual clock.
func (s *script) start(intake context.Context, t *testing.T) (exited <-chan error) {
	cfg := &config.Config{Postgres: config.Postgres{Slot: "orders"}, Admin: config.Admin{Listen: "127.0.0.1:0"}}
	s.endpoint = NewEndpoint(wire.Options{Config: cfg, Metrics: wire.NewMetrics(cfg, "", "")}, nil, nil)
	server, err := s.endpoint.newServer()
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, server.Run(t.Context())) }) // the context has ended, so this only frees the address
	s.endpoint.server = server
	l := &loop{steps: s, policy: allowsAll, endpoint: s.endpoint, log: zap.NewNop()}
	result := make(chan error, 1)
	go func() { result <- l.run(intake, t.Context()) }()
	return result
}

func get(t *testing.T, handler http.Handler, path string) *httptest.ResponseRecorder {
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	request := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path, nil)
	request.RemoteAddr = "127.0.0.1:1"
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, request)
	return response
}

func TestProbesAndCountersOutlastEveryTransition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &script{outcomes: []Outcome{
			{Result: Unreachable, Reason: health.PostgresUnreachable}, {Result: NoTable, Reason: health.TableUnfit},
			{Result: SlotLost, Reason: health.SlotLost}, {Result: Postponed, Reason: health.KafkaUnreachable}, {Result: Recovered},
			{Result: OutOfRoom, Reason: health.WALNearLimit}, {Result: ReleaseFailed},
			{Result: OutOfRoom, Reason: health.WALNearLimit}, {Result: Released},
			{Result: SlotLost, Reason: health.SlotMissing}, {Result: TwoPrimaries, Reason: health.TwoPrimaries}, {Result: NeedsOperator, Reason: health.Clone},
			{Result: Stopped},
		}}
		want := []string{
			"starting 0", "postgres_unreachable 0 start", "table 0 start",
			"streaming 10", "slot_lost 10 slot", "kafka_unreachable 10 obstacle", "starting 10",
			"streaming 20", "wal_near_limit 20 release", "starting 20",
			"streaming 30", "wal_near_limit 30 release", "starting 30",
			"streaming 40", "slot_missing 40 slot", "two_primaries 40 obstacle", "copy 40 operator", "starting 40",
			"streaming 50",
		}
		exited := s.start(t.Context(), t)
		handler := s.endpoint.server.Handler()
		var seen []string
		for synctest.Wait(); len(exited) == 0; synctest.Wait() {
			for _, path := range []string{"/livez", "/startupz", "/metrics", "/status.json"} {
				if code := get(t, handler, path).Code; code != http.StatusOK {
					t.Errorf("%s responds with %d after %v", path, code, seen)
				}
			}
			var now admin.Status
			must.OK(t, json.Unmarshal(get(t, handler, "/status.json").Body.Bytes(), &now))
			if code := get(t, handler, "/readyz").Code; (code == http.StatusOK) != (now.State == "streaming") {
				t.Errorf("/readyz responds with %d in the state %s", code, now.State)
			}
			if now.Reason != nil {
				now.State = *now.Reason
			}
			kind, _ := s.endpoint.wait()
			seen = slices.Compact(append(seen, strings.TrimSpace(fmt.Sprintf("%s %d %s", now.State, now.Published.Events, kind))))
			time.Sleep(250 * time.Millisecond)
		}
		must.OK(t, <-exited)
		if !slices.Equal(seen, want) {
			t.Errorf("the probes showed\n%q, want\n%q", seen, want)
		}
		time.Sleep(2 * time.Second) // scrapes are cached
		if body := get(t, handler, "/metrics").Body.String(); !strings.Contains(body, `walpost_events_received_total{slot="orders"} 50`) {
			t.Errorf("the counter lacks the events of some instances:\n%s", body)
		}
	})
}

func TestSignalEndsEveryWaitCleanly(t *testing.T) {
	t.Parallel()
	for _, result := range []Result{Unreachable, NoTable, Postponed, TwoPrimaries, NeedsOperator} {
		synctest.Test(t, func(t *testing.T) {
			s := &script{outcomes: slices.Repeat([]Outcome{{Result: result, Reason: health.ParseCode("any")}}, 100), pending: true}
			intake, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began := time.Now()
			err := <-s.start(intake, t)
			if took := time.Since(began); err != nil || took < time.Minute || took > time.Minute+2*time.Second {
				t.Errorf("%s: exited with %v after %s", result, err, took)
			}
		})
	}
}

func TestTakenAddressEndsTheFirstWait(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	defer func() { must.OK(t, taken.Close()) }()
	synctest.Test(t, func(t *testing.T) {
		cfg := &config.Config{Admin: config.Admin{Listen: taken.Addr().String()}}
		endpoint := NewEndpoint(wire.Options{Config: cfg, Metrics: wire.NewMetrics(cfg, "", "")}, nil, nil)
		l := &loop{steps: &script{outcomes: []Outcome{{Result: Unreachable, Reason: health.ParseCode("any")}}}, endpoint: endpoint, log: zap.NewNop()}
		err := l.run(t.Context(), t.Context())
		if !errors.Is(err, admin.ErrListen) || cli.ExitCode(err) != cli.Failure {
			t.Errorf("exit code %d, for %v", cli.ExitCode(err), err)
		}
	})
}

func TestExitProposesRecoveryWithoutRelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const format = "%s, %s, %s or %s"
		lost := &problem.Error{Code: cli.Decision, Err: errCause, Fix: problem.Do(format, walpost.Recover, walpost.RecoverOffline, walpost.GiveUp, walpost.Init)}
		cfg := &config.Config{Postgres: config.Postgres{Slot: "orders"}}
		endpoint := NewEndpoint(wire.Options{Config: cfg, Metrics: wire.NewMetrics(cfg, "", "")}, nil, nil)
		l := &loop{steps: &script{endpoint: endpoint, outcomes: []Outcome{{Result: SlotLost, Err: lost}}}, endpoint: endpoint, log: zap.NewNop()}
		err := l.run(t.Context(), t.Context())
		want := fmt.Sprintf(format, walpost.RecoverOffline, walpost.RecoverOffline, walpost.GiveUp, walpost.Init)
		if got := problem.Hint(err); got != want || cli.ExitCode(err) != cli.Decision {
			t.Errorf("got exit code %d and hint %q, want %q", cli.ExitCode(err), got, want)
		}
	})
}
