package startup

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/internal/source/readers"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot/catalog"
)

// Locate chooses the server, waits for Debezium to leave the slot, and checks walpost's tables while checkPredecessors runs.
func (c *Checks) Locate(ctx context.Context) error {
	if err := c.Servers.Locate(ctx); err != nil {
		return err
	}
	if err := c.awaitRelease(ctx); err != nil {
		return err
	}
	checked := make(chan error, 1)
	go func() { checked <- c.checkSchema(ctx) }()
	err := c.checkPredecessors(ctx)
	schemaErr := <-checked
	if err == nil || errors.Is(schemaErr, checkpoint.ErrNeedsMigration) { // the predecessors were read from outdated tables
		return schemaErr
	}
	return err
}

// checkPredecessors checks that no other slot has older events in quarantine, before the relay can create a slot
// or publish anything. The first relay of a slot also checks for generated columns. A check that fails does not stop delivery (I10).
func (c *Checks) checkPredecessors(ctx context.Context) error {
	if err := c.resolvePatterns(ctx); err != nil || c.predecessorsChecked || c.ReadOnly {
		return err
	}
	at := c.Hosts.Config()
	conn, err := c.Spare.Connect(ctx, at, c.Application)
	if err != nil {
		c.Servers.Failed(at, err)
		return err
	}
	defer c.Spare.Keep(conn, at)
	topic := c.Config.Topic
	if c.Outbox.Template == "" {
		topic = ""
	}
	used := false
	err = pg.WithTimeout(ctx, conn, 2*time.Second, func() error {
		g, err := readers.Find(ctx, conn, c.Config.Postgres.Slot, "", c.Outbox.Adopted())
		c.onlyReader = err == nil && len(g.Others) == 0
		used = g.Own.Used
		if g.Alone {
			return nil
		}
		return setup.CheckPredecessors(ctx, conn, c.Config.Postgres.Slot, topic, c.Outbox.Adopted())
	})
	if errors.Is(err, catalog.ErrUnfit) {
		return err
	}
	if err != nil {
		c.Log.Debug("cannot determine whether another slot has quarantined events", zap.Error(err))
	}
	if !used && !c.Outbox.Connector { // a connector sends only the columns that it names
		if err := tablecheck.CheckGenerated(ctx, conn, c.Config, c.Outbox.Adopted()); err != nil {
			return err
		}
	}
	c.predecessorsChecked = !conn.IsClosed()
	return nil
}

// resolvePatterns finds the tables of the patterns in postgres.tables once, because a snapshot or backfill can come before
// the first session. A connector has done that at its start.
func (c *Checks) resolvePatterns(ctx context.Context) error {
	if c.Selector == nil || c.Outbox.HasAdopted() {
		return nil
	}
	at := c.Hosts.Config()
	conn, err := c.Spare.Connect(ctx, at, c.Application)
	if err != nil {
		c.Servers.Failed(at, err)
		return err
	}
	defer c.Spare.Keep(conn, at)
	matches, err := c.Selector(ctx, conn, true)
	if err == nil && len(c.Outbox.Adopted()) == 0 {
		err = matches.Err
	}
	return err
}
