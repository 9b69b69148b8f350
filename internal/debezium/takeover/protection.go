package takeover

import (
	"context"
	"errors"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
)

// The privileges are asked for one by one: has_table_privilege takes a list for
// any of it. A table that does not exist gives NULL.
var protectionSQL = `
select to_regnamespace('walpost') is not null,
       to_regclass('walpost.checkpoint') is not null and to_regclass('walpost.checkpoint_offset') is not null,
       ` + checkpoint.Current + `,
       coalesce((select bool_and(has_table_privilege(t, p))
          from unnest(array[to_regclass('walpost.checkpoint')::oid, to_regclass('walpost.checkpoint_offset')::oid, to_regclass('walpost.gap')::oid]) t,
               unnest(array['select', 'insert', 'update', 'delete']) p), false)
       and coalesce(has_schema_privilege(to_regnamespace('walpost')::oid, 'usage'), false),
       quote_ident(current_user)`

// hiddenProtectionSQL replaces protectionSQL for a role without USAGE on the schema walpost, which cannot look up
// names in it. The tables count as current until the role has its grants.
const hiddenProtectionSQL = `
select true, exists (select from pg_class where relnamespace = to_regnamespace('walpost') and relname = 'checkpoint'),
       true, false, quote_ident(current_user)`

const lostProtection = "in-flight events may be published twice if walpost is killed"

// protect looks for the checkpoint tables.
func protect(ctx context.Context, conn *pgx.Conn, store *checkpoint.Store) (Protection, error) {
	var p Protection
	var schema, tables, current, rights bool
	var role string
	err := conn.QueryRow(ctx, protectionSQL).Scan(&schema, &tables, &current, &rights, &role)
	if pg.SQLState(err) == pgerrcode.InsufficientPrivilege {
		err = conn.QueryRow(ctx, hiddenProtectionSQL).Scan(&schema, &tables, &current, &rights, &role)
	}
	if err != nil {
		return p, pg.Describe(err)
	}
	p.hasTables = tables
	switch {
	case !tables:
		p.Text = "the checkpoint tables are missing: " + lostProtection
		if !schema {
			p.Statements = append(p.Statements, "create schema walpost")
		}
		p.Statements = append(append(p.Statements, checkpoint.Statements()...), checkpoint.Grants(role)...)
	case !current:
		p.Text = "the checkpoint tables are outdated: walpost may not publish until init has upgraded them"
		p.Statements = checkpoint.Upgrade()
	case !rights:
		p.Text = "the role " + role + " lacks write privileges on the checkpoint tables: " + lostProtection
		p.Statements = checkpoint.Grants(role)
	default:
		p.Usable, p.Text = true, "the checkpoint tables exist: after a restart, walpost skips the events that it recognizes in Kafka"
	}
	c, err := store.Load(ctx)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return p, err
	}
	p.Had = c != nil && c.LSN > 0
	p.Snapshot, err = store.Snapshot(ctx)
	return p, err
}

// lookAtOtherReaders reports who else would receive the rows of the checkpoint tables. Once these are set up, that is
// only a note, because nothing shows whether those readers were prepared.
func (p *Plan) lookAtOtherReaders(ctx context.Context, conn *pgx.Conn, opt *Options) error {
	if opt.OtherReaders == nil {
		return nil
	}
	warning, err := opt.OtherReaders(ctx, conn, opt.Slot)
	if err != nil || warning == nil {
		return err
	}
	level := LevelFinding
	if p.Protection.Usable {
		level = LevelNote
	}
	p.find(level, warning.Text, warning.Remedy())
	return nil
}
