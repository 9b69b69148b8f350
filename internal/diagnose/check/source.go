package check

import (
	"context"
	"fmt"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// unlessDenied is outcome, but leaves a check open if it failed for a privilege that is reported already.
func (d *database) unlessDenied(err error) Outcome {
	if pg.SQLState(err) == pgerrcode.InsufficientPrivilege && len(d.facts.Lacking) > 0 {
		return Outcome{}
	}
	return outcome(err)
}

const ownTablesSQL = `select exists (select from pg_class c join pg_namespace n on n.oid = relnamespace where nspname = 'walpost' and relname = 'checkpoint')`

func (d *database) checkOwnTables(ctx context.Context) {
	o, name := &d.facts.OwnTables, d.firstShare()
	o.Name, o.Seen = "walpost.checkpoint", "the tables in schema walpost are up to date"
	var exist bool
	if err := d.conn.QueryRow(ctx, ownTablesSQL).Scan(&exist); err != nil {
		o.Outcome = outcome(pg.Describe(err))
		return
	}
	if o.NeverCreated = !exist; o.NeverCreated {
		return
	}
	store := d.newStore()
	defer store.Close(ctx)
	schema, err := checkpoint.ReadSchema(ctx, d.conn)
	if err == nil && schema.Outdated() {
		err = schema.Check()
	}
	if err == nil {
		err = store.Usable(ctx)
	}
	if err == nil {
		d.stored, err = checkpoint.Read(ctx, d.conn, name)
	}
	o.Outcome = d.unlessDenied(err)
}

// checkSource checks each object that the source consists of.
func (d *database) checkSource(ctx context.Context) {
	for i := range d.facts.Objects {
		switch o := &d.facts.Objects[i]; o.Kind {
		case PublicationObject:
			d.checkPublication(ctx, o)
		case SlotObject:
			d.checkSlot(ctx, o)
		case CursorObject:
			d.checkCursor(ctx, o)
		}
	}
}

// checkOlderRows warns of rows from before the slot or cursor, unless the configuration decides on them.
func (d *database) checkOlderRows(ctx context.Context) {
	if d.stored == nil || d.outbox.BeginsWithSnapshot(d.cfg) || d.cfg.Origin("postgres.snapshot") != "default" {
		return
	}
	undecided, err := checkpoint.Undecided(ctx, d.conn, d.firstShare())
	if err != nil {
		d.facts.OwnTables.Outcome = d.unlessDenied(err)
	} else if undecided {
		d.facts.OlderRows = diagnose.UndecidedRows(d.source.NewFacts().Source, d.stored.Epoch == 0)
	}
}

func (d *database) checkCursor(ctx context.Context, o *Object) {
	switch {
	case d.facts.OwnTables.NeverCreated:
		o.NeverCreated = true
	case d.facts.Mapping.OK():
		o.Seen = "the cursor belongs to this database and to " + d.tables[0].String()
		o.Outcome = d.unlessDenied(source.CheckCursor(ctx, d.conn, d.cfg.ForShare(o.Name)))
	}
}

func (d *database) checkPublication(ctx context.Context, o *Object) {
	publication, err := catalog.FindPublication(ctx, d.conn, o.Name)
	if err != nil {
		o.Outcome = outcome(err)
		return
	}
	d.hasPublication = publication != nil
	// A publication that is created after its slot does not apply to the WAL that the slot retains.
	firstStart := d.info != nil && !d.info.Exists
	if d.mapping.planPublication(ctx, o, publication != nil, firstStart) || !d.facts.Tables.OK() {
		return
	}
	if d.unselected != nil {
		o.Outcome = outcome(d.unselected)
		return
	}
	published, err := catalog.CheckPublication(ctx, d.conn, o.Name, d.tables)
	if err == nil && !d.outbox.Connector {
		err = catalog.CheckComplete(ctx, d.conn, published, d.tables)
	}
	if o.Outcome = outcome(err); err == nil {
		o.Seen = fmt.Sprintf("publication %q publishes %s and covers the outbox", o.Name, published.Operations())
		if d.cfg.Postgres.Streaming && health.IsWide(published) {
			o.Warnings = append(o.Warnings, health.WidePublication(published))
		}
	}
}

func (d *database) checkSlot(ctx context.Context, o *Object) {
	info := d.info
	if info == nil {
		return
	}
	mode := d.outbox.SnapshotMode
	err := slot.CheckSlot(info, d.facts.Database)
	switch {
	case mode == "initial_only":
		o.Ran, o.Seen = true, "snapshot.mode=initial_only uses no slot"
		return
	case !info.Exists && !d.stored.Known() && (d.facts.OwnTables.OK() || d.facts.OwnTables.NeverCreated):
		if err = setup.CheckKnown(ctx, d.conn, info.Name, d.tables); err == nil {
			mayBeLost := d.outbox.Connector && d.facts.OwnTables.NeverCreated && d.hasPublication
			o.RelayCreates = !mayBeLost && (mode != "" || d.outbox.BeginsWithSnapshot(d.cfg))
			o.NeverCreated = !o.RelayCreates
			return
		}
	case !info.Exists && d.stored.Known() && !d.facts.Messages:
		err = &problem.Error{Kind: slot.ErrNotFound, Text: fmt.Sprintf("slot %q was dropped, or is not on this server", info.Name), Fix: problem.Run(walpost.Recover)}
	case err == nil && d.facts.Tables.OK():
		err = source.CheckOwner(ctx, d.conn, d.cfg, d.tables)
	}
	if err == nil {
		err = relay.InDoubt(d.stored)
	}
	if d.facts.Messages {
		err = slot.WithoutTable(err)
	}
	o.Outcome, o.Seen = outcome(err), fmt.Sprintf("slot %q is valid and inactive", info.Name)
	if info.Active {
		o.Seen = fmt.Sprintf("slot %q is valid, and %q streams from it", info.Name, info.HolderApplication)
	}
	if info.RetainedBytes != nil {
		o.Seen += fmt.Sprintf("; it retains %d MiB of WAL", *info.RetainedBytes>>20)
	}
	if followers, _ := source.Followers(ctx, d.conn, info); len(followers) > 0 { // only advice
		standbys := slot.LookAtStandbys(ctx, d.hosts.All(), application, info)
		if unseen := diagnose.UnseenStandbys(info.Name, followers, len(standbys)); unseen != nil {
			o.Warnings = append(o.Warnings, problem.New(unseen.Text, unseen.Hint))
		}
		for _, s := range standbys {
			if s.Wrong() {
				o.Warnings = append(o.Warnings, problem.New("standby "+s.Address+": "+s.Fault.Text, s.Fault.Fix))
			}
		}
	}
	o.Warn(slot.OnlyPrinted(info))
	if stranger := slot.Stranger(info); stranger != nil && (d.outbox.Predecessor != nil || d.beforeUpgrade) { // normal before a takeover
		o.Warnings = append(o.Warnings, stranger)
	} else if stranger != nil && err == nil {
		o.Err = stranger
	}
}

func (d *database) checkOtherReaders(ctx context.Context) {
	warning, err := setup.OtherReadersWarning(ctx, d.conn, d.cfg.Postgres.Slot)
	d.facts.OtherReaders = err
	if warning != nil {
		d.facts.OtherReaders = warning
	}
}
