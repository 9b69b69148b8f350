package check

import (
	"context"
	"errors"

	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot/catalog"
)

// mappingChecks are the checks that differ between walpost's own configuration and a connector's file.
type mappingChecks interface {
	// checkColumns compares the tables with the mapping.
	checkColumns(context.Context) Outcome
	// planPublication fills in o, and returns true, if init or the relay's start still has to create or extend the
	// publication. firstStart means that there is no slot.
	planPublication(ctx context.Context, o *Object, exists, firstStart bool) bool
	// routeSample finds the topics of a sample of the rows.
	routeSample(context.Context)
}

// ownChecks are the mappingChecks of walpost's own configuration.
type ownChecks struct{ *database }

// connectorChecks are the mappingChecks of a connector's file.
type connectorChecks struct {
	*database
	options     debezium.Options
	unpublished error // why the connector cannot get its publication
}

func (c ownChecks) checkColumns(ctx context.Context) (result Outcome) {
	err := setup.CheckTables(ctx, c.conn, setup.Desired{Tables: c.tables, CheckIDs: tablecheck.CheckIDs(c.cfg), CheckTable: c.outbox.CheckTable})
	if err == nil {
		err = tablecheck.CheckSnapshotConditions(ctx, c.conn, c.cfg, c.tables)
	}
	if err == nil {
		err = tablecheck.CheckFirstUse(ctx, c.conn, c.cfg, c.tables)
	}
	if result = outcome(err); err == nil {
		result.Warn(tablecheck.Warnings(ctx, c.conn, c.cfg, c.tables)...)
	}
	return result
}

func (c *connectorChecks) checkColumns(ctx context.Context) Outcome {
	if !c.facts.Server.OK() { // the connector's start would fail for the same reason
		return Outcome{}
	}
	c.options.Config = c.hosts.Config()
	started, err := debezium.Start(ctx, c.options)
	if errors.Is(err, catalog.ErrPublication) {
		c.unpublished = err
		return Outcome{}
	}
	if err != nil {
		return outcome(err)
	}
	c.outbox, c.topics.matches = started, started.Topics // only adopted tables can be probed
	result := outcome(setup.CheckTables(ctx, c.conn, setup.Desired{Tables: started.Adopted(), CheckTable: started.CheckTable}))
	result.Warn(tablecheck.KeyWarnings(ctx, c.conn, started.Adopted(), c.options.Spec.Router.FieldEventKey)...)
	result.Warn(tablecheck.IDWarnings(ctx, c.conn, started)...)
	result.Warn(tablecheck.UnsentIndexWarnings(ctx, c.conn, c.cfg, started.Adopted())...)
	result.Warn(c.options.Spec.UnstableKeys())
	return result
}

func (ownChecks) planPublication(_ context.Context, o *Object, exists, firstStart bool) bool {
	o.NeverCreated = !exists && firstStart
	return o.NeverCreated
}

func (c *connectorChecks) planPublication(ctx context.Context, o *Object, exists, firstStart bool) bool {
	if c.unpublished != nil {
		o.Outcome = outcome(c.unpublished)
		return true
	}
	if !c.facts.Tables.OK() || !exists && !firstStart {
		return false
	}
	step, err := start.Plan(ctx, c.conn, start.Options{Spec: c.options.Spec, Tables: c.options.Tables})
	if o.Outcome = outcome(err); step != nil {
		o.Statement = step.Statement
	}
	return err != nil || step != nil
}
