package setup

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
)

// ownTablesState describes the schema walpost.
type ownTablesState struct {
	hasSchema, hasGuard bool

	exist     bool   // the checkpoint's tables exist
	remains   bool   // at least one of the relay's tables exists
	lacking   bool   // the checkpoint or the quarantine was dropped, or never created
	outdated  bool   // the tables lack a migration, and none was dropped
	migration string // upgrades older or incomplete tables
	renumber  bool   // a sequence would yield an id that is taken
}

// ownTablesSQL tells a dropped quarantine from a schema that never had one: every schema with the column
// checkpoint.releasing has a quarantine.
const ownTablesSQL = `
select to_regclass('walpost.checkpoint') is not null and to_regclass('walpost.checkpoint_offset') is not null,
       exists (select from unnest($1::text[]) name where to_regclass(name) is not null),
       to_regclass('walpost.checkpoint') is null or to_regclass('walpost.quarantine') is null and exists (
         select from pg_attribute where attrelid = to_regclass('walpost.checkpoint') and attname = 'releasing')`

func (o *observer) readOwnTables(ctx context.Context) error {
	s := &o.own
	err := o.primary.QueryRow(ctx, ownTablesSQL, checkpoint.Tables).Scan(&s.exist, &s.remains, &s.lacking)
	if err != nil || !s.exist {
		return failed("check for the checkpoint tables", err)
	}
	var signed bool
	schema, err := checkpoint.ReadSchema(ctx, o.primary)
	if err == nil {
		err = o.primary.QueryRow(ctx, "select "+checkpoint.Signed).Scan(&signed)
	}
	s.migration, s.outdated = schema.Migration(), schema.Outdated() && !s.lacking
	if !signed {
		s.migration = strings.Join(checkpoint.Upgrade(), ";\n")
	}
	if err != nil || s.migration != "" {
		return failed("check the checkpoint tables", err)
	}
	err = pg.InquireRow(ctx, o.primary, "select "+checkpoint.NumbersBehind()).Scan(&s.renumber)
	return failed("check the sequences of the checkpoint tables", err)
}

func (p *planner) planOwnTables() error {
	if !p.hasOwnTables() {
		return nil
	}
	step := newStep(creating, "checkpoint", "walpost.checkpoint")
	switch {
	case p.script:
		step.comment = "The relay's state, which lets the next relay resume without duplicates."
		step.sql = slices.Concat([]string{lockTimeoutSQL}, checkpoint.Upgrade(), p.scriptCheckpoint())
	case !p.own.exist:
		step.State = Created
		step.sql = append(p.needSchema(), checkpoint.Upgrade()...)
	case p.own.migration != "":
		step.State = Upgraded
		step.sql = []string{p.own.migration, checkpoint.Renumber()}
	case p.own.renumber:
		step.State = Upgraded
		step.sql = []string{checkpoint.Renumber()}
	}
	p.steps = append(p.steps, p.withConnectorGrants(step)...)
	p.planOtherReaders()
	return nil
}

// readCheckpoint returns the checkpoint of a slot or cursor, or nil if there is none that this role can read.
func readCheckpoint(ctx context.Context, conn *pgx.Conn, name string) (c *checkpoint.Checkpoint, err error) {
	err = pg.Savepoint(ctx, conn, func() error {
		c, err = checkpoint.Read(ctx, conn, name)
		return err
	})
	return c, failed("read the checkpoint", checkpoint.IgnoreNoStore(err))
}

// markDatabase records the operator's word that the database is a clone or the original. That must precede the
// comparison of a new slot with the checkpoint.
func (a *applier) markDatabase(ctx context.Context) (err error) {
	for _, name := range a.names() {
		if a.Copy && err == nil {
			err = checkpoint.MarkCopy(ctx, a.primary, name)
		}
	}
	if a.Original {
		err = checkpoint.MarkOriginal(ctx, a.primary)
	}
	return failed("record whether this database is a clone or the original", err)
}
