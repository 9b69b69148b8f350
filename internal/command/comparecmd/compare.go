package comparecmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/slot"
)

const (
	application   = "walpost-compare"
	roundInterval = 500 * time.Millisecond
)

// Options are the options of a comparison.
type Options struct {
	Events   int
	Wait     time.Duration
	Payloads bool // examples show the values
	// Brief compares only the events that are committed already, for the takeover's plan.
	Brief bool
}

// otherRelay is the running relay with whose records walpost's are compared: a debeziumRelay or an ownRelay.
type otherRelay interface {
	// prepare checks the set-up, and sets the comparison's builder and topics.
	prepare(context.Context) error
	// openStream starts to read a temporary slot.
	openStream(context.Context, slot.PreviewOptions) *stream
	// fillWindow adds events until round ends.
	fillWindow(ctx, round context.Context, changes *stream) error
	// judgeWindow reads the relay's records, and settles the events that they decide. What the slot had confirmed at the
	// time of info is in Kafka.
	judgeWindow(ctx context.Context, info *slot.Info) error
	// finish returns the result. It may be called at any stage.
	finish() *Result
}

// comparison is one call of Run.
type comparison struct {
	*command.Session
	opt     Options
	builder *builder
	topics  *topics
	window  *window
	events  int // read from the selected tables
}

// Run compares until it has judged opt.Events events, opt.Wait has passed or ctx ends. None of these is an error.
func Run(ctx context.Context, a *command.App, cfg *config.Config, opt Options) (*Result, error) {
	c := &comparison{opt: opt, window: newWindow()}
	var other otherRelay = debeziumRelay{c}
	if a.Connector == nil {
		other = &ownRelay{comparison: c, matcher: newOwnMatcher(c.window, cfg)}
	}
	spec := command.Spec{Application: application, Server: command.Newest}
	err := a.Run(ctx, cfg, spec, func(s *command.Session) error {
		c.Session = s
		return c.run(ctx, other)
	})
	if err != nil && ctx.Err() == nil {
		return nil, err
	}
	return other.finish(), nil
}

func (c *comparison) run(ctx context.Context, other otherRelay) error {
	if err := other.prepare(ctx); err != nil {
		return err
	}
	defer c.topics.reader.CloseIdle()
	source, err := c.previewOptions(ctx)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, c.opt.Wait)
	defer cancel()
	changes := other.openStream(ctx, source)
	defer changes.close()
	progress := cli.NewProgress(c.Stderr, nil)
	progress.Deadline, _ = ctx.Deadline()
	defer progress.End()
	for !changes.ended && c.events < c.opt.Events || len(c.window.events) > 0 {
		err := c.runRound(ctx, other, changes)
		if ctx.Err() != nil || time.Now().After(progress.Deadline) { // a socket's deadline can fire before the context's
			return nil
		}
		if err != nil {
			return err
		}
		if !c.opt.Brief {
			progress.Show("events compared", c.window.result.Compared, int64(c.opt.Events))
		}
	}
	return nil
}

const maybeSynchronousSQL = `
select strpos(names, '*') > 0 or strpos(lower(names), $1) > 0
from current_setting('synchronous_standby_names') names`

// previewOptions returns how to read the temporary slot without becoming a synchronous standby.
func (c *comparison) previewOptions(ctx context.Context) (slot.PreviewOptions, error) {
	source := slot.PreviewOptions{
		Config: c.ConnConfig, Application: application, Slot: c.Config.Postgres.Slot, Publication: c.Config.Postgres.Publication,
		LongMessage: int(c.Config.Relay.MaxEventBytes), RequireCopy: true, Follow: !c.opt.Brief,
	}
	var synchronous bool
	if err := c.Conn.QueryRow(ctx, maybeSynchronousSQL, application).Scan(&synchronous); err != nil {
		return source, fmt.Errorf("read synchronous_standby_names: %w", err)
	}
	if synchronous && c.opt.Brief {
		return source, errors.New("synchronous_standby_names matches the comparison's connection")
	}
	if synchronous {
		c.Note("synchronous_standby_names matches this connection, so it confirms nothing and retains WAL until the comparison ends")
	}
	source.Confirm = !synchronous
	return source, nil
}

// runRound fills the window for one roundInterval, and judges it.
func (c *comparison) runRound(ctx context.Context, other otherRelay, changes *stream) error {
	round, cancel := context.WithTimeout(ctx, roundInterval)
	defer cancel()
	if err := other.fillWindow(ctx, round, changes); err != nil || len(c.window.events) == 0 {
		return err
	}
	info, err := slot.Inspect(ctx, c.Conn, c.Config.Postgres.Slot)
	if err != nil {
		return err
	}
	c.window.now = info.ServerTime
	return other.judgeWindow(ctx, info)
}

// nextEvent returns the stream's next event, or nil when the stream or the round has ended.
func (c *comparison) nextEvent(ctx, round context.Context, changes *stream) (*expected, error) {
	for {
		row, err := changes.next(round)
		if row == nil {
			return nil, err
		}
		if e, err := c.builder.build(ctx, row); e != nil || err != nil {
			return e, err
		}
	}
}
