package rows

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	selection "github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot"
)

// userTablesSQL leaves partitions out: their rows are published as those of the partitioned table.
const userTablesSQL = `
select n.nspname, c.relname from pg_class c join pg_namespace n on n.oid = c.relnamespace
 where c.relkind in ('r', 'p') and not c.relispartition and n.nspname !~ '^pg_' and n.nspname <> 'information_schema'
 order by 1, 2`

// matchPatterns finds the tables that a pattern of postgres.tables matches, unless the configuration also names them in full.
func matchPatterns(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (selection.Found, error) {
	found := selection.Found{Extend: true, Named: len(cfg.Postgres.Named()) > 0}
	var table slot.Table
	rows, _ := conn.Query(ctx, userTablesSQL)
	if _, err := pgx.ForEachRow(rows, []any{&table.Schema, &table.Name}, func() error {
		if matchesPattern(cfg, table) {
			found.Outbox = append(found.Outbox, table)
		}
		return nil
	}); err != nil {
		return found, pg.Describe(err)
	}
	selection.CheckOwners(ctx, conn, found.Outbox)
	if len(found.Outbox) == 0 && !found.Named {
		found.Err = &slot.Error{
			Kind: selection.ErrNoTable, Text: "no table matches " + cfg.Postgres.Tables[0].String(),
			HintText: "create the first outbox table, or correct postgres.tables: * stands for any characters, and names are case sensitive",
		}
	}
	return found, nil
}

func matchesPattern(cfg *config.Config, table slot.Table) bool {
	t, ok := cfg.Postgres.Table(table.Schema, table.Name)
	return ok && t.MatchedBy != nil
}

// patternSelector compares the patterns of postgres.tables with the catalog.
func patternSelector(cfg *config.Config) *selection.Selector {
	return &selection.Selector{
		Publication: cfg.Postgres.Publication,
		Find: func(ctx context.Context, conn *pgx.Conn) (selection.Found, error) {
			return matchPatterns(ctx, conn, cfg)
		},
		Selects: func(table slot.Table) bool { return matchesPattern(cfg, table) },
		Fits:    FitsEntry(cfg),
	}
}

// FitsEntry returns a check of a table against its entry in postgres.tables, which may be a pattern.
func FitsEntry(cfg *config.Config) func(*slot.Definition) error {
	return func(def *slot.Definition) error {
		mapper, err := mapperOf(cfg, def.Schema, def.Name)
		if err != nil {
			return err
		}
		router, err := route.New(RouteOptions(cfg))
		if err != nil {
			return err
		}
		return CheckDefinition(def, Fits(mapper, router), cfg.Postgres.Publication)
	}
}

// followPatterns makes the translation learn of the tables that the patterns match.
func (t *Translation) followPatterns(cfg *config.Config, mapper *event.Mapper) {
	t.Selector = patternSelector(cfg)
	t.Selector.Adopt = func(_ context.Context, _ *pgx.Conn, tables []slot.Table) error {
		for _, table := range tables {
			if _, known := mapper.Lookup(table.Schema, table.Name); known {
				continue
			}
			entry, _ := cfg.Postgres.Table(table.Schema, table.Name)
			if _, err := mapper.Add(eventTable(cfg, entry)); err != nil {
				return err
			}
		}
		return nil
	}
	t.Selected = func() (tables []slot.Table) {
		for _, table := range mapper.Tables() {
			tables = append(tables, slot.Table{Schema: table.Schema, Name: table.Table})
		}
		return tables
	}
}

// ResolvePatterns returns a copy of the configuration in which the tables that exist take the place of the patterns.
// Those that the publication lacks are left out, unless unpublished is set.
func ResolvePatterns(ctx context.Context, conn *pgx.Conn, cfg *config.Config, unpublished bool) (*config.Config, error) {
	var matches slot.Matches
	var err error
	if unpublished {
		var found selection.Found
		found, err = matchPatterns(ctx, conn, cfg)
		matches = slot.Matches{Tables: found.Outbox, Err: found.Err}
	} else {
		matches, err = patternSelector(cfg).Select(ctx, conn, false)
	}
	if err != nil {
		return nil, err
	}
	resolved := *cfg
	resolved.Postgres.Tables = cfg.Postgres.Named()
	for _, table := range matches.Tables {
		entry, _ := cfg.Postgres.Table(table.Schema, table.Name)
		resolved.Postgres.Tables = append(resolved.Postgres.Tables, entry)
	}
	if len(resolved.Postgres.Tables) == 0 {
		return nil, matches.Err
	}
	return &resolved, nil
}
