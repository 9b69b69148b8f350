package admin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/singleflight"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/relay/health"
)

const (
	// patience with a look at the relay, which takes microseconds. A probe whose
	// own timeout is shorter gets no answer, which means the same to it.
	patience = 2 * time.Second
	grace    = time.Second // of answers under way at the end
)

// Status is the body of /status.json.
type Status = diagnose.Status

// Options of a Server; Listen, Snapshot, Live and Metrics are required.
type Options struct {
	Listen     string // host:port; an empty host is every address
	Snapshot   func() health.Snapshot
	Live       func() error // nil when the loops turn
	Metrics    *metrics.Metrics
	Log        *zap.Logger
	RelayFlags problem.Flags // completes the commands in a hint; nil: they stay
	WALGuard   func() *diagnose.WALGuard
	// Shares are the relays of an instance that has several, by name. /status.json?slot=NAME tells of one. The caller
	// gives each to its Metrics.
	Shares map[string]func() health.Snapshot
	Page   Page // nil: there is none
	// TrustLoopback says that only this machine can connect from and to the loopback address; see isLocal.
	TrustLoopback bool
}

// Server is the admin listener.
type Server struct {
	opt      Options
	log      *zap.Logger
	listener net.Listener
	own      net.Listener // for this machine only; nil: there is none
	ownTaken bool         // another process has that socket
	http     *http.Server
	alive    *singleflight.Query[error]
	snapshot *singleflight.Query[health.Snapshot]
	shares   map[string]*singleflight.Query[health.Snapshot]
}

// ErrListen says that the address cannot be used.
var ErrListen = errors.New("admin listener")

// New listens, so that a bad address is an error before anything starts.
func New(opt Options) (*Server, error) {
	if opt.Log == nil {
		opt.Log = zap.NewNop()
	}
	s := &Server{
		opt: opt, log: opt.Log,
		alive:    &singleflight.Query[error]{Ask: opt.Live, Timeout: patience},
		snapshot: &singleflight.Query[health.Snapshot]{Ask: opt.Snapshot, Timeout: patience},
		shares:   make(map[string]*singleflight.Query[health.Snapshot]),
	}
	for name, snapshot := range opt.Shares {
		s.shares[name] = &singleflight.Query[health.Snapshot]{Ask: snapshot, Timeout: patience}
	}
	if opt.Shares == nil {
		opt.Metrics.Observe(opt.Snapshot)
	}
	listener, err := net.Listen("tcp", opt.Listen)
	if err != nil {
		return nil, problem.WithHint(fmt.Errorf("%w %s: %w", ErrListen, opt.Listen, err),
			"set admin.listen (--admin-listen, WALPOST_ADMIN_LISTEN) to a free address, or to off")
	}
	s.listener = listener
	s.own, err = listenOwn(listener.Addr())
	if s.ownTaken = errors.Is(err, syscall.EADDRINUSE); s.ownTaken {
		s.log.Warn(fmt.Sprintf("another process has bound the admin listener's Unix socket, so %q reaches it instead of the relay", walpost.Status), zap.Error(err),
			zap.String("hint", `"ss -xlp" shows the process: stop it and restart walpost, or set admin.listen to another port`))
	}
	s.http = &http.Server{
		Handler:           s.Handler(),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      30 * time.Second,
		IdleTimeout:       60 * time.Second,
		MaxHeaderBytes:    4 << 10,
		ConnState:         (&connections{}).state,
		ErrorLog:          newErrorLog(s.log),
	}
	return s, nil
}

// Addr is where the server listens.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Run serves until ctx ends; answers under way get a second to finish.
func (s *Server) Run(ctx context.Context) error {
	s.log.Info("admin listener", zap.String("address", s.Addr()))
	var running sync.WaitGroup
	defer running.Wait() // Serve returns as soon as Shutdown begins
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	running.Go(func() {
		<-ctx.Done()
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
		defer cancel()
		if s.http.Shutdown(closing) != nil {
			_ = s.http.Close()
		}
	})
	if s.own != nil {
		running.Go(func() { _ = s.http.Serve(s.own) })
	}
	if s.opt.Page != nil {
		running.Go(func() { s.record(ctx) })
	}
	if err := s.http.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("admin listener: %w", err)
	}
	return nil
}

// Handler returns the routes that Run serves.
func (s *Server) Handler() http.Handler {
	mux := http.NewServeMux()
	for path, p := range map[string]probe{
		"/livez":       s.live,
		"/healthz":     s.live,
		"/readyz":      s.ready,
		"/startupz":    s.started,
		"/status.json": s.status,
		// Manifests written for Debezium Server ask here.
		"/q/health/live":  probe(s.live).quarkus,
		"/q/health/ready": probe(s.ready).quarkus,
	} {
		mux.Handle("GET "+path, p)
	}
	mux.Handle("GET /metrics", s.opt.Metrics.Handler(newErrorLog(s.log)))
	if s.opt.Page != nil {
		mux.HandleFunc("GET /{$}", s.page)
	}
	mux.HandleFunc("/", s.nothing)
	return mux
}
