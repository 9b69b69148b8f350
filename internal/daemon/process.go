package daemon

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"syscall"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/recovercmd"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose/page"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/internal/wire"
)

// Process is a relay's process. Fill the exported fields, and call Run once.
type Process struct {
	App      *command.App
	Config   *config.Config
	Log      *zap.Logger
	Version  string
	Revision string
	// Command, if set, runs beside a single instance, which stops when it returns.
	Command func(context.Context)

	options  wire.Options // what all instances share
	endpoint *Endpoint
	page     *page.Page
	ended    error                // why the last instance has ended
	recovery recovercmd.Automatic // from that end
	clones   relay.CloneJudge     // of consecutive refused starts
}

// Run relays until a signal arrives, or until an error that the configuration does not let it handle.
func (p *Process) Run(ctx context.Context) error {
	a := p.App
	if p.Config.Sink != config.SinkStdout {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // the relay outlives the reader of its log
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	intake, hard, stop := signals(ctx, p.Log)
	defer stop()

	p.options = wire.Options{
		Config: p.Config, Log: p.Log, Metrics: wire.NewMetrics(p.Config, p.Version, p.Revision),
		Stdout: cli.Verbatim(a.Stdout), ReadFile: a.ReadFile, RelayFlags: a.RelayFlags, InCommand: p.Command != nil,
	}
	p.page = page.New(a.Gatherer(p.Config), p.Version, a.RelayFlags)
	p.endpoint = NewEndpoint(p.options, p.page, fail)
	announcer := job.Runner{
		Jobs:     []job.Job{a.Gatherer(p.Config).WaitJob(p.endpoint.wait, a.RelayFlags)},
		Role:     func() job.Role { return job.Detached },
		InOutage: func() bool { return true },
		Log:      p.Log,
	}
	l := &loop{steps: p, policy: p.policy(), endpoint: p.endpoint, log: p.Log}
	err := announcer.Run(intake, hard, func(_, _ context.Context) error { return l.run(intake, hard) })
	return cmp.Or(p.endpoint.Close(), err)
}

func (p *Process) policy() Policy {
	if p.Command != nil {
		return Policy{}
	}
	cfg := p.Config
	publishes := cfg.Sink == config.SinkKafka
	return Policy{
		StayAlive:  cfg.Relay.StayAlive,
		Recover:    publishes && cfg.Postgres.OnLostSlot == config.LostSlotRecover && cfg.Source != config.SourcePoll,
		Release:    publishes && cfg.Guard.OnCritical == config.GuardRelease,
		AwaitTable: true,
	}
}

// signals returns the two contexts of a run: the first signal ends intake, the
// second one ends everything. A third one is not caught: it ends a process that hangs
// because its output is not read.
func signals(ctx context.Context, log *zap.Logger) (intake, hard context.Context, stop func()) {
	hard, kill := context.WithCancelCause(ctx)
	intake, drain := context.WithCancelCause(hard)
	received := make(chan os.Signal, 2)
	signal.Notify(received, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signal.Notify(received, syscall.SIGHUP)
	}
	done := make(chan struct{})
	go func() {
		for _, end := range []context.CancelCauseFunc{drain, kill} {
			select {
			case s := <-received:
				log.Info("stopping", zap.Stringer("signal", s))
				end(wire.ErrStopped)
			case <-done:
				return
			}
		}
		signal.Stop(received)
	}()
	return intake, hard, func() {
		signal.Stop(received)
		close(done)
		kill(nil)
	}
}
