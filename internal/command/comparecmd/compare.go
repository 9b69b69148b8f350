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
	shadowHint    = "If the slot cannot be copied, use a shadow run: see docs/reference/shadow-run.md"
)

// Options are the options of a comparison.
type Options struct {
	Events   int
	Wait     time.Duration
	Payloads bool // examples show the values
	// Brief compares only the events that are committed already, for the takeover's plan.
	Brief bool
}

// comparison is one call of Run.
type comparison struct {
	*command.Session
	opt     Options
	builder *builder
	topics  *topics
	window  *window
	events  int // read from the selected tables

	own       *ownMatcher // nil if the other relay is Debezium
	onNewSlot func() error
}

// Run compares until it has judged opt.Events events, opt.Wait has passed or ctx ends. None of these is an error.
func Run(ctx context.Context, a *command.App, cfg *config.Config, opt Options) (*Result, error) {
	c := &comparison{opt: opt, window: newWindow()}
	spec := command.Spec{Application: application, Server: command.Newest}
	err := a.Run(ctx, cfg, spec, func(s *command.Session) error {
		c.Session = s
		return c.run(ctx)
	})
	if err != nil && ctx.Err() == nil {
		return nil, err
	}
	if c.own != nil {
		return c.own.finish(), nil
	}
	return c.window.finish(), nil
}

func (c *comparison) run(ctx context.Context) error {
	prepare := c.prepareOwn
	if c.Connector != nil {
		prepare = c.prepareDebezium
	}
	if err := prepare(ctx); err != nil {
		return err
	}
	defer c.topics.reader.CloseIdle()
	source, err := c.previewOptions(ctx)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, c.opt.Wait)
	defer cancel()
	changes := openStream(ctx, source, c.onNewSlot)
	defer changes.close()
	progress := cli.NewProgress(c.Stderr, nil)
	defer progress.End()
	for !changes.ended && c.events < c.opt.Events || len(c.window.events) > 0 {
		err := c.fillWindow(ctx, changes)
		if err == nil && len(c.window.events) > 0 {
			err = c.judgeWindow(ctx)
		}
		deadline, _ := ctx.Deadline() // a socket's deadline can fire before the context's
		if ctx.Err() != nil || time.Now().After(deadline) {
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

// prepareDebezium prepares the comparison with a connector, and refuses a slot that cannot be copied.
func (c *comparison) prepareDebezium(ctx context.Context) error {
	name := c.Config.Postgres.Slot
	info, err := slot.Inspect(ctx, c.Conn, name)
	switch {
	case err != nil:
		return err
	case !info.Exists:
		return cli.UsageError(fmt.Sprintf("slot %q does not exist", name),
			"set slot.name to the slot of the running connector, which pg_replication_slots lists")
	case info.Plugin != "pgoutput":
		return cli.UsageError(fmt.Sprintf("slot %q uses plugin %q, and walpost reads only pgoutput", name, info.Plugin),
			"use a shadow run instead: see docs/reference/shadow-run.md")
	}
	if err := slot.CheckSlot(info, c.ConnConfig.Database); err != nil {
		return err
	}
	if c.builder, err = newBuilder(ctx, c.Session, c.opt.Payloads); err != nil {
		return err
	}
	c.topics, err = openTopics(ctx, c)
	return err
}

// previewOptions returns how to read the temporary slot without becoming a synchronous standby.
func (c *comparison) previewOptions(ctx context.Context) (slot.PreviewOptions, error) {
	source := slot.PreviewOptions{
		Config: c.ConnConfig, Application: application, Slot: c.Config.Postgres.Slot, Publication: c.Config.Postgres.Publication,
		LongMessage: int(c.Config.Relay.MaxEventBytes), RequireCopy: true, Follow: !c.opt.Brief, NewSlot: c.own != nil,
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

// fillWindow adds events for one roundInterval, and closes a connector's stream after the last one that is wanted.
func (c *comparison) fillWindow(ctx context.Context, changes *stream) error {
	round, cancel := context.WithTimeout(ctx, roundInterval)
	defer cancel()
	if c.own != nil {
		c.own.readUntil = c.window.now // unless a row arrives
	}
	for !changes.ended && (c.own != nil || c.window.bytes < windowBytes) {
		row, err := changes.next(round)
		if row == nil {
			return err
		}
		e, err := c.builder.build(ctx, row)
		if err != nil {
			return err
		}
		if e == nil {
			continue
		}
		if c.own != nil {
			c.addOwn(e)
			continue
		}
		c.window.add(e)
		if !e.unselected {
			c.events++
		}
		if c.events == c.opt.Events {
			changes.close()
			return nil
		}
	}
	<-round.Done()
	return nil
}

// addOwn adds an event if there is room. The stream never pauses, because the records of events that are not compared
// must be recognized too.
func (c *comparison) addOwn(e *expected) {
	c.own.remember(e)
	if c.events == c.opt.Events || c.window.bytes >= windowBytes {
		return
	}
	c.events++
	if e.isRejected() {
		c.window.count(e, nowhere(e), newDifference("rejected", "not compared", e.withheld.Example.Walpost))
	} else {
		c.window.add(e)
	}
}

// judgeWindow reads the other relay's records and settles the events that they decide.
func (c *comparison) judgeWindow(ctx context.Context) error {
	// The slot comes first: what Debezium has confirmed by now is in Kafka when the topics are read.
	info, err := slot.Inspect(ctx, c.Conn, c.Config.Postgres.Slot)
	if err != nil {
		return err
	}
	if info.ConfirmedFlushLSN != nil && c.own == nil {
		c.window.confirmed = uint64(*info.ConfirmedFlushLSN)
	}
	c.window.now = info.ServerTime
	if err := c.topics.read(ctx); err != nil {
		return command.KafkaStep(c.topics.reader.Client, "read the topics", err)
	}
	if c.own != nil {
		c.own.settle()
		return nil
	}
	// Debezium registers a schema just before it publishes, so a rejected row may have a record by now.
	readAgain := false
	for _, e := range c.window.events {
		if e.row == nil || e.id != "" && e.pair == nil {
			continue
		}
		rebuilt, err := c.builder.build(ctx, e.row)
		if err != nil {
			return err
		}
		if rebuilt != nil && !rebuilt.isRejected() {
			*e = *rebuilt
			readAgain = true
		} else if e.pair != nil && c.window.isOverdue(e) {
			e.row = nil // the rejection is final
		}
	}
	if !readAgain {
		c.window.settle()
	}
	return nil
}
