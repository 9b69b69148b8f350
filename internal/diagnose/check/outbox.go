package check

import (
	"context"
	"fmt"
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot/catalog"
)

func (d *database) checkTables(ctx context.Context) {
	f := &d.facts
	selected, err := d.outbox.Select(ctx, d.conn)
	d.tables, d.unselected = selected.Candidates, selected.Problem
	defs, findErr := catalog.FindTables(ctx, d.conn, d.tables)
	for _, t := range d.tables {
		f.TableNames = append(f.TableNames, t.String())
		if defs[t] == nil && findErr == nil && !d.outbox.Connector {
			f.NoTable = true
		}
	}
	if err == nil {
		err = setup.CheckTables(ctx, d.conn, setup.Desired{Tables: d.tables})
	}
	var warnings []*problem.Error
	if err == nil && d.facts.Polls {
		warnings, err = setup.MarkIndexWarnings(ctx, d.conn, d.tables[0], d.cfg.Postgres.MarkColumn)
	} else if err == nil {
		warnings, err = setup.PartitionWarnings(ctx, d.conn, d.tables)
	}
	if f.Tables = outcome(err); err == nil {
		f.Tables.Warn(append(warnings, tablecheck.RetentionWarnings(ctx, d.conn, d.cfg, d.tables)...)...)
	}
}

func (d *database) checkMapping(ctx context.Context) {
	f := &d.facts
	if !f.Tables.OK() || f.Messages {
		return
	}
	if f.Mapping = d.mapping.checkColumns(ctx); !f.Mapping.Ran {
		return
	}
	f.Mapping.Warn(tablecheck.TraceWarnings(ctx, d.conn, d.cfg, d.tables)...)
}

const (
	tableAccessSQL = `
select pg_has_role(relowner, 'usage'), row_security_active(c.oid)
  from pg_class c where relnamespace = (select oid from pg_namespace where nspname = $1) and relname = $2`
	mayCreateSQL = `select has_database_privilege(current_database(), 'create')`
)

// snapshotsAtStart reports whether the relay's next start publishes the existing rows.
func (d *database) snapshotsAtStart(ctx context.Context) bool {
	store := d.newStore()
	defer store.Close(ctx)
	state, _ := store.Snapshot(ctx) // checkOwnTables reports a failure
	switch {
	case !d.outbox.BeginsWithSnapshot(d.cfg):
		return state == checkpoint.SnapshotBegun
	case d.info == nil || !d.info.Exists:
		return true
	case d.cfg.Postgres.Snapshot == config.SnapshotInitial:
		return state != checkpoint.SnapshotDelivered && state != checkpoint.SnapshotUnknown
	}
	return state == checkpoint.SnapshotBegun || d.outbox.SnapshotMode == "always"
}

// checkSnapshot fails if the relay would refuse the snapshot of its next start. A lost slot gets a backfill instead.
func (d *database) checkSnapshot(ctx context.Context) {
	if !d.outbox.Connector || !d.facts.Mapping.OK() || !d.snapshotsAtStart(ctx) {
		return
	}
	if hasSlot := d.info != nil && d.info.Exists; hasSlot || d.stored == nil || d.stored.LSN == 0 {
		d.facts.Mapping.Err = d.outbox.CheckSnapshot(ctx, d.conn)
	}
}

func (d *database) checkPrivileges(ctx context.Context) {
	f := &d.facts
	opt := d.source.Desired(setup.Desired{Tables: d.tables, Deletes: d.cfg.Retention.Published > 0})
	if d.snapshotsAtStart(ctx) {
		opt.OlderRows = setup.SnapshotFirst
	}
	lacking, err := setup.Lacking(ctx, d.conn, opt)
	if err == nil {
		err = d.conn.QueryRow(ctx, mayCreateSQL).Scan(&f.MayInit)
	}
	if f.Privileges = outcome(err); err != nil {
		return
	}
	role := pg.QuoteIfNeeded(f.Role)
	for _, l := range lacking {
		what := l.Name + " on " + l.Object
		f.Lacking = append(f.Lacking, Privilege{What: what, Grant: "grant " + what + " to " + role, Required: l.Required})
	}
	for _, t := range d.tables {
		var owns, filtered bool
		if d.conn.QueryRow(ctx, tableAccessSQL, t.Schema, t.Name).Scan(&owns, &filtered) != nil {
			continue // the table's own line reports that it is missing
		}
		f.MayInit = f.MayInit && owns
		if filtered {
			f.Lacking = append(f.Lacking, Privilege{
				What: fmt.Sprintf("bypassrls (%s has row-level security)", t), Grant: "alter role " + role + " bypassrls",
				Required: opt.ReadsRows(),
			})
		}
		if d.cfg.Retention.PartitionsAhead > 0 && !owns {
			f.Lacking = append(f.Lacking, Privilege{
				What: fmt.Sprintf("ownership of %s (for retention.partitions_ahead)", t), Grant: fmt.Sprintf("alter table %s owner to %s", t, role), Required: true,
			})
		}
	}
	// The line shows only the first few, so the required ones come first.
	optional := slices.DeleteFunc(slices.Clone(f.Lacking), func(p Privilege) bool { return p.Required })
	f.Lacking = append(slices.DeleteFunc(f.Lacking, func(p Privilege) bool { return !p.Required }), optional...)
}
