package comparecmd

import (
	"context"
	"fmt"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/slot"
)

const shadowHint = "If the slot cannot be copied, use a shadow run: see docs/reference/compare.md#a-shadow-run-beside-debezium"

// debeziumRelay is a running connector. It publishes in commit order, and confirms its position in its slot.
type debeziumRelay struct{ *comparison }

// prepare refuses a slot that cannot be copied.
func (c debeziumRelay) prepare(ctx context.Context) error {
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
			"use a shadow run instead: see docs/reference/compare.md#a-shadow-run-beside-debezium")
	}
	if err := slot.CheckSlot(info, c.ConnConfig.Database); err != nil {
		return err
	}
	if c.builder, err = newBuilder(ctx, c.Session, c.opt.Payloads); err != nil {
		return err
	}
	c.topics, err = openTopics(ctx, c.comparison, pairing{
		newPass:  func() offerFunc { return newMatcher(c.window).offer },
		buffered: c.Outbox.Predecessor.Delivered().Records,
		needsIDs: true,
	})
	return err
}

// openStream reads a copy of the connector's slot, with the updates and the descriptions of tables.
func (debeziumRelay) openStream(ctx context.Context, opt slot.PreviewOptions) *stream {
	return openStream(ctx, opt, problem.Plain(shadowHint), nil, decoder.KindInsert, decoder.KindUpdate, decoder.KindRelation)
}

// fillWindow pauses the stream while the window is full, and closes it after the last event that is wanted.
func (c debeziumRelay) fillWindow(ctx, round context.Context, changes *stream) error {
	for !changes.ended && c.window.bytes < windowBytes {
		e, err := c.nextEvent(ctx, round, changes)
		if e == nil {
			return err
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

func (c debeziumRelay) judgeWindow(ctx context.Context, info *slot.Info) error {
	if info.ConfirmedFlushLSN != nil {
		c.window.confirmed = uint64(*info.ConfirmedFlushLSN)
	}
	if err := c.topics.read(ctx); err != nil {
		return command.KafkaStep(c.topics.reader.Client, "read the topics", err)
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

func (c debeziumRelay) finish() *Result {
	r := c.window.finish()
	r.wording = wording{
		relay: "Debezium", records: "Debezium's", equalIn: " in topic, partition, key, value and headers", setting: "check",
		pending:       "no record was found, and Debezium has not confirmed them",
		differentHint: "check the named settings against the running connector and its worker",
		lagsHint:      "check that the connector is running, and that the brokers, topics and table.field.event.id are its own; if it lags, increase --wait",
	}
	return r
}
