package checkpoint

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// storeVersion writes the version of the tables into the comment of walpost.checkpoint: every role can read that
// without a grant, pg_dump keeps it, and it is dropped with the table.
func storeVersion() string {
	return "comment on table walpost.checkpoint is '" + stored.VersionComment(len(migrations)) + "'"
}

func storedVersion(table string) string {
	return stored.VersionSQL(`obj_description(` + table + `, 'pg_class')`)
}

// schemaSQL needs no privilege. Releases that stored no version wrote version 1 or 2, and one column
// tells them apart. Version 2 with a dropped table must not pass for version 1: a relay would then
// recreate the table, and hide that its rows are lost.
var schemaSQL = `
select coalesce(stored, case when exists (select from pg_attribute where attrelid = c.oid and attname = 'releasing') then 2 else 1 end),
       stored is not null, pg_has_role(relowner, 'usage') and has_schema_privilege(n.oid, 'create') and not pg_is_in_recovery(),
       has_schema_privilege(n.oid, 'usage')
  from pg_class c join pg_namespace n on n.oid = relnamespace, lateral (select ` + storedVersion("c.oid") + `) v (stored)
 where nspname = 'walpost' and relname = 'checkpoint'`

// Schema is the state of the relay's tables.
type Schema struct {
	// Version is 0 if there are no tables. It may be newer than this release, which works with such
	// tables because migrations only add.
	Version int

	stored     bool // else Version was recognised
	owned      bool // the role can alter the tables
	incomplete bool // something of version 2 is missing
}

// ReadSchema reads the state of the tables, with any role.
func ReadSchema(ctx context.Context, conn *pgx.Conn) (s Schema, err error) {
	var visible bool
	err = conn.QueryRow(ctx, schemaSQL).Scan(&s.Version, &s.stored, &s.owned, &visible)
	if errors.Is(err, pgx.ErrNoRows) {
		return s, nil
	}
	if err == nil && visible {
		err = conn.QueryRow(ctx, "select not "+Current).Scan(&s.incomplete)
	}
	return s, err
}

func (s Schema) older() bool { return s.Version > 0 && s.Version < len(migrations) }

// Check returns an error if the tables are older than this release, or incomplete.
func (s Schema) Check() error {
	const hint = `run "walpost init" as the owner of the tables`
	switch {
	case s.older():
		return &pg.Error{HintText: hint, Text: fmt.Sprintf(
			"the tables in schema walpost have version %d, and this release needs version %d: a crash of the relay can duplicate events", s.Version, len(migrations))}
	case s.incomplete:
		return &pg.Error{HintText: hint, Text: "a table, column or trigger in schema walpost is missing: the checkpoint or the quarantine may not work"}
	}
	return nil
}

// Migrate upgrades older tables in one transaction and stores their version, if the role owns them.
// It returns their state before and after. It neither creates tables nor restores dropped ones,
// because events may be missing then: that is left to "walpost init".
func (s *Store) Migrate(ctx context.Context) (before, after Schema, err error) {
	err = s.do(ctx, "upgrade the tables", func(conn *pgx.Conn) error {
		before, err = ReadSchema(ctx, conn)
		if after = before; err != nil || !before.owned || before.stored && !before.older() {
			return err
		}
		migrate := func() error {
			if err := pg.CheckSchemaOwners(ctx, conn.PgConn()); err != nil {
				return err
			}
			// The first ALTER TABLE locks walpost.checkpoint, as a running relay does first, and a second
			// migration that has waited for it finds nothing to add. The session has a lock timeout.
			if _, err := conn.Exec(ctx, migrateFrom(before.Version)); err != nil {
				return err
			}
			after, err = ReadSchema(ctx, conn)
			return err
		}
		if conn.PgConn().TxStatus() != 'I' { // behind a pooler, do has begun a transaction
			return migrate()
		}
		return pgx.BeginFunc(ctx, conn, func(pgx.Tx) error { return migrate() })
	})
	if err != nil {
		after = before
	}
	return before, after, err
}

// Migration returns the statement that brings existing tables up to date, or "" if there is nothing
// to do. Only the owner stores a version that is missing: the tables work without it.
func (s Schema) Migration() string {
	switch {
	case s.incomplete:
		return migrateFrom(0)
	case s.older(), s.owned && !s.stored:
		return migrateFrom(s.Version)
	}
	return ""
}
