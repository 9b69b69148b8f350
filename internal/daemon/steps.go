package daemon

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/recovercmd"
	"github.com/walpost/walpost/internal/command/slotcmd"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/observe/tracing"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// errOutOfRoom ends an instance as a kill would, so that no instance confirms the WAL that is then released (I1).
var errOutOfRoom = errors.New("retained WAL has reached its limit")

func (p *Process) runInstance(intake, hard context.Context, guardPause time.Duration, awaitedTable bool) (o Outcome) {
	defer func() {
		p.ended = o.Err
		p.recovery = recovercmd.Automatic{App: *p.App, Config: p.Config, Log: p.Log}
	}()
	outbox, err := p.startOutbox(intake)
	if intake.Err() != nil {
		return Outcome{Result: Stopped}
	}
	if err != nil {
		return p.checkRefusedStart(intake, classifyStart(err))
	}
	p.clones = relay.CloneJudge{}
	outbox.Awaited = awaitedTable

	hard, abort := context.WithCancelCause(hard)
	defer abort(nil)
	notBefore := time.Now().Add(guardPause)
	opt := p.options
	opt.Outbox = outbox
	opt.Gatherer = p.App.Gatherer(p.Config)
	opt.Spans = tracing.New(p.App.Environ, p.Version, p.Config.Postgres.Slot, p.App.ReadFile, p.Log)
	if p.policy().Release {
		opt.OutOfRoom = func() {
			if intake.Err() == nil && time.Now().After(notBefore) {
				abort(errOutOfRoom)
			}
		}
	}
	instance, err := wire.New(opt)
	if err != nil {
		return classify(command.StartExit(err))
	}
	err = p.serveInstance(intake, hard, instance)
	awaitsMigration := p.Command == nil && (errors.Is(err, checkpoint.ErrNeedsMigration) || errors.Is(err, errVersionUnknown))
	if awaitsMigration {
		p.awaitMigration(intake, hard, err, opt.OutOfRoom)
	}
	switch {
	case relay.IsFenced(err):
		return classify(&problem.Error{Code: cli.Fenced, Err: err})
	case errors.Is(err, relay.ErrReplaced):
		return Outcome{Result: Replaced, Err: err, Reason: health.TakenOver}
	case errors.Is(context.Cause(hard), errOutOfRoom):
		return Outcome{Result: OutOfRoom, Err: errOutOfRoom, Reason: health.WALNearLimit}
	case awaitsMigration:
		return Outcome{Result: Resolved}
	case relay.NeedsDecision(err):
		return classify(&problem.Error{Code: cli.Decision, Err: err})
	case err != nil:
		return classify(err)
	}
	if outbox.DropsSlot && p.Config.Sink == config.SinkKafka {
		p.Log.Warn("slot kept despite slot.drop.on.stop=true, so that the next start misses no event", zap.String("slot", p.Config.Postgres.Slot),
			zap.String("hint", p.App.Textf("the slot retains WAL until the next start; if there will be none, run %q", walpost.SlotDropWhy)))
	}
	return Outcome{Result: Stopped}
}

// startOutbox returns an instance's outbox. For a connector, it also prepares the database as Debezium's start does.
func (p *Process) startOutbox(ctx context.Context) (*tables.Outbox, error) {
	if p.App.Connector == nil {
		return tables.Own(p.Config), nil
	}
	conn, err := connection.Postgres(p.Config)
	if err != nil {
		return nil, &problem.Error{Code: cli.Usage, Err: err}
	}
	if err := p.choosePublication(ctx); err != nil {
		return nil, err
	}
	return debezium.Start(ctx, p.App.StartOptions(p.Config, conn, p.Log))
}

// choosePublication settles a connector's publication once, in a copy of the configuration, which other goroutines read.
func (p *Process) choosePublication(ctx context.Context) error {
	if !p.App.IsPublicationUndecided(p.Config) {
		return nil
	}
	chosen := new(*p.Config)
	if err := p.App.ChoosePublication(ctx, chosen); err != nil {
		return err
	}
	p.Config = chosen
	p.options.Config = chosen
	p.page.SetGatherer(p.App.Gatherer(chosen))
	return nil
}

// serveInstance runs an instance behind the endpoint, and the command beside it. The port opens no earlier, so that a
// taken address hides no error in the configuration.
func (p *Process) serveInstance(intake, hard context.Context, instance *wire.Instance) error {
	defer p.endpoint.Attach(instance)()
	if err := p.endpoint.Listen(); err != nil {
		return err
	}
	p.Log.Info("starting", zap.String("version", p.Version), zap.String("slot", p.Config.Postgres.Slot))
	if err := p.migrateBeforePolling(intake); err != nil {
		return err
	}
	var beside sync.WaitGroup
	defer beside.Wait()
	intake, stop := context.WithCancelCause(intake)
	defer stop(wire.ErrStopped)
	if p.Command != nil {
		p.App.Running = instance
		beside.Go(func() {
			p.Command(intake)
			stop(wire.ErrStopped)
		})
	}
	return instance.Run(intake, hard)
}

// classify returns the outcome of an error that has its exit code.
func classify(err error) Outcome {
	o := Outcome{Result: Failed, Err: err, Reason: relay.ReasonOf(err)}
	lost := errors.Is(err, slot.ErrNotFound) || errors.Is(err, slot.ErrLost)
	switch {
	case lost && !errors.Is(err, checkpoint.ErrNoStore): // a recovery needs walpost's tables
		o.Result = SlotLost
	case cli.ExitCode(err) == cli.Decision:
		o.Result = NeedsOperator
	}
	return o
}

// classifyStart returns the outcome of an error of startOutbox.
func classifyStart(err error) Outcome {
	if command.Coded(err) != nil {
		return classify(err)
	}
	o := classify(command.StartExit(err))
	switch {
	case errors.Is(err, tables.ErrNoTable):
		o.Result = NoTable
	case errors.Is(err, catalog.ErrTable):
		o.Result = TableUnfit
	case slot.IsPassing(err):
		o.Result = Unreachable
	}
	return o
}

// checkRefusedStart replaces the outcome of a connector's refused start if the database is a clone. Somebody may
// remove the refusal's cause while the original's relay is not streaming.
func (p *Process) checkRefusedStart(ctx context.Context, refusal Outcome) Outcome {
	if refusal.Result == Unreachable {
		return refusal
	}
	clone := recovercmd.FindClone(ctx, p.App, p.Config, &p.clones)
	if clone == nil {
		return refusal
	}
	if _, postponed := errors.AsType[*recovercmd.Postponed](clone); postponed {
		return Outcome{Result: Unreachable, Err: clone, Reason: health.Clone}
	}
	return classify(&problem.Error{Code: cli.Decision, Err: clone})
}

func (p *Process) recoverSlot(ctx context.Context) Outcome {
	obstacle := p.recovery.Attempt(ctx)
	switch {
	case ctx.Err() != nil:
		return Outcome{Result: Stopped}
	case obstacle == nil:
		return Outcome{Result: Recovered}
	}
	err := &problem.Error{
		Code: cli.Decision, Err: fmt.Errorf("%w; it was not recreated automatically: %w", p.ended, obstacle),
		Fix: problem.RemedyOr(obstacle, problem.RemedyOf(p.ended)),
	}
	if postponed, ok := errors.AsType[*recovercmd.Postponed](obstacle); ok {
		return Outcome{Result: Postponed, Err: err, Reason: postponed.Reason}
	}
	if errors.Is(obstacle, pg.ErrTwoPrimaries) {
		return Outcome{Result: TwoPrimaries, Err: err, Reason: health.TwoPrimaries}
	}
	return Outcome{Result: NeedsOperator, Err: err, Reason: relay.ReasonOf(err)}
}

func (p *Process) releaseWAL(ctx context.Context) Outcome {
	if err := slotcmd.ReleaseForRelay(ctx, p.App, p.Log); err != nil {
		return Outcome{Result: ReleaseFailed, Err: err}
	}
	return Outcome{Result: Released}
}

func (p *Process) inspect(ctx context.Context) (status.Decision, error) {
	return p.App.Gatherer(p.Config.ForShare(command.SharesOf(p.Config)[0])).Decision(ctx)
}
