package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Tables are the qualified names of the tables that Statements creates.
var Tables = objectsCreatedBy("create table if not exists ")

// Functions are the signatures of the trigger functions that Statements creates.
var Functions = objectsCreatedBy("create or replace function ")

func relaySchema() []string { return splitStatements(readSQL("sql/schema/relay.sql")) }

// objectsCreatedBy returns the names that follow a command in the schema.
func objectsCreatedBy(command string) (names []string) {
	for _, statement := range relaySchema() {
		if rest, ok := strings.CutPrefix(statement, command); ok {
			name, _, _ := strings.Cut(rest, " ")
			names = append(names, name)
		}
	}
	return names
}

// Current is an SQL condition: the schema has every table and column, and the index and triggers that a relay needs.
// ReadSchema reports the version.
var Current = `(not exists (select from (values ` + requiredColumnsSQL() + `) t (name, columns)
              where not columns::name[] <@ array(select attname from pg_attribute where attrelid = to_regclass(t.name) and not attisdropped))
 and to_regclass('walpost.quarantine_due') is not null
 and (select count(*) = 2 from pg_trigger where tgrelid = to_regclass('walpost.quarantine') and tgname in ('keep_truncated', 'keep_deleted')))`

// Signed is an SQL condition: the server signs the entries of the operator log. A relay works without that.
const Signed = `exists (select from pg_trigger where tgrelid = to_regclass('walpost.operator_log') and tgname = 'sign_operation')`

// columnName matches the name in a column's definition, which a type follows. A table constraint has none.
var columnName = regexp.MustCompile(`(?m)^  (\w+) +(?:text|integer|bigint|boolean|bytea|jsonb|uuid|timestamptz|pg_lsn|xid8)`)

// requiredColumnsSQL returns a row of VALUES for each table: its name and its columns.
func requiredColumnsSQL() string {
	var rows []string
	for _, statement := range relaySchema() {
		if rest, ok := strings.CutPrefix(statement, "create table if not exists "); ok {
			names := column(columnName.FindAllStringSubmatch(rest, -1), func(match *[]string) string { return (*match)[1] })
			rows = append(rows, fmt.Sprintf("\n  ('%s', '{%s}')", strings.Fields(rest)[0], strings.Join(names, ",")))
		}
	}
	return strings.Join(rows, ",")
}

// migrations are the files that take the tables from each version to the next, beginning at 0. Each is idempotent, so that
// running all of them restores what was dropped. A released one never changes.
var migrations, _ = fs.Glob(sqlFiles, "sql/migrations/*.sql")

// Statements create the relay's tables in a new installation. The schema walpost must exist.
func Statements() []string { return append(relaySchema(), storeVersionSQL()) }

// Upgrade returns the statement that runs all migrations. It upgrades older tables, and creates missing ones with the
// privileges of walpost.checkpoint. It may be run any number of times.
func Upgrade() []string { return []string{migrateSQL(0)} }

func storeVersionSQL() string {
	return bind("storeVersion", nil).fill("comment", stored.VersionComment(len(migrations))).sql()
}

// migrateSQL returns one statement that runs the migrations after a version, unless the tables are current. It raises
// the stored version, and never lowers it.
func migrateSQL(version int) string {
	steps := []string{bind("refuseOlderRelays", nil).sql()}
	for _, file := range migrations[min(version, len(migrations)):] {
		steps = append(steps, strings.TrimSuffix(readSQL(file), ";\n"))
	}
	older := fmt.Sprintf("coalesce(%s, 0) < %d", stored.VersionSQL("obj_description(to_regclass('walpost.checkpoint'), 'pg_class')"), len(migrations))
	steps = append(steps, fmt.Sprintf("if %s then\n  %s;\nend if", older, storeVersionSQL()))
	return WithGrants(fmt.Sprintf("if %s or not %s or not %s then\n%s;\nend if", older, Current, Signed, strings.Join(steps, ";\n")))
}

// Schema is the state of the relay's tables.
type Schema struct {
	// Version is 0 if there are no tables. A newer version than this release's works unless it has dropped a column.
	Version int

	stored     bool // Version was read from the table's comment, and not inferred
	owned      bool // the role can alter the tables
	visible    bool // the role has USAGE on the schema
	incomplete bool // a table, column, index or trigger is missing
}

// ReadSchema returns the state of the tables. It needs no privilege.
func ReadSchema(ctx context.Context, conn *pgx.Conn) (s Schema, err error) {
	row, err := oneOrZero[struct {
		Version                int
		Stored, Owned, Visible bool
	}](ctx, conn, bind("readSchema", nil).plainErrors())
	s = Schema{Version: row.Version, stored: row.Stored, owned: row.Owned, visible: row.Visible}
	if err == nil && row.Visible {
		s.incomplete, err = one[bool](ctx, conn, bind("schemaIncomplete", nil).plainErrors())
	}
	return s, err
}

// Outdated reports whether the tables exist, and lack a migration.
func (s Schema) Outdated() bool { return s.Version > 0 && s.Version < len(migrations) }

// upgradable reports whether the role owns tables that lack a migration or their stored version.
func (s Schema) upgradable() bool { return s.owned && (!s.stored || s.Version < len(migrations)) }

// ErrNeedsMigration is the cause of the error that Schema.CheckRelay returns.
var ErrNeedsMigration = errors.New("walpost's tables need a migration")

// CheckRelay returns an error if no relay may start, because it could miss the gaps and quarantined events in outdated
// tables. A role without USAGE on the schema does without the tables, whatever their version.
func (s Schema) CheckRelay() error {
	if s.Outdated() && s.visible {
		return s.Check()
	}
	return nil
}

// OutdatedHint is the remedy for tables that lack a migration.
var OutdatedHint = problem.Do("stop the relays of the older version, and run %q as the owner of the tables", walpost.Init)

// IsOutdated reports whether an error shows that walpost's tables exist and lack a column, so that their contents are unknown.
func IsOutdated(err error) bool {
	return errors.Is(err, ErrNoStore) && pg.SQLState(err) == pgerrcode.UndefinedColumn
}

// Check returns an error if the tables are too old for this release, or incomplete.
func (s Schema) Check() error {
	switch {
	case s.Outdated():
		return &pg.Error{Err: ErrNeedsMigration, Fix: OutdatedHint, Text: fmt.Sprintf(
			"the tables in schema walpost are outdated: they have version %d, and this release needs version %d", s.Version, len(migrations))}
	case s.incomplete:
		return &pg.Error{Fix: problem.Do("run %q as the owner of the tables", walpost.Init), Text: "a table, column or trigger in schema walpost is missing: the checkpoint or the quarantine may not work"}
	}
	return nil
}

// Migration returns the statement that brings existing tables up to date, or "" if they are. Only the owner
// adds a missing version, since the tables work without it.
func (s Schema) Migration() string {
	switch {
	case s.incomplete:
		return migrateSQL(0)
	case s.Outdated(), s.upgradable():
		return migrateSQL(s.Version)
	}
	return ""
}

// Migrate upgrades older tables in one transaction and stores their version, if the role owns them and no older relay runs. It returns their
// state before and after. It neither creates tables nor restores dropped ones: events may be missing then, which
// "walpost init" deals with. The Store must not have a relay's application name, or it counts as an older relay.
func (s *Store) Migrate(ctx context.Context) (before, after Schema, err error) {
	err = s.do(ctx, "upgrade the tables", func(ctx context.Context, conn *pgx.Conn) error {
		before, err = ReadSchema(ctx, conn)
		after = before
		if err != nil || !before.upgradable() {
			return err
		}
		migrate := func() error {
			if err := pg.CheckSchemaOwners(ctx, conn.PgConn()); err != nil {
				return err
			}
			// The first ALTER TABLE locks walpost.checkpoint, as a running relay does first, and a second migration
			// that has waited for it finds nothing to add. The session has a lock timeout.
			if _, err := conn.Exec(ctx, migrateSQL(before.Version)); err != nil {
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

// numberedTables have an identity column. Logical replication copies their rows but not their sequences, so the next
// row on the new server would get an id that is taken.
var numberedTables = []string{"gap", "quarantine", "operator_log"}

// Renumber returns the statement that advances the tables' sequences past their rows. It needs UPDATE on the sequences.
func Renumber() string { return bind("advanceSequences", nil).sql() }

// NumbersBehind returns an SQL condition: one of the sequences would yield an id that is taken.
func NumbersBehind() string {
	return strings.Join(column(numberedTables, func(table *string) string {
		return bind("sequenceBehind", nil).fill("table", "walpost."+*table).sql()
	}), "\n    or ")
}

// advanceSequence repairs the one sequence that caused a unique violation: a relay has no privilege on that of the log.
// It fails within a transaction, which the violation has aborted.
func advanceSequence(ctx context.Context, db Executor, taken *pgconn.PgError) error {
	if bind("advanceSequence", nil).fill("table", "walpost."+taken.TableName).exec(ctx, db) == nil {
		return nil
	}
	return &pg.Error{
		Text: "the sequences of walpost's tables are behind the existing rows, for example after logical replication: " + taken.Error(),
		Fix:  problem.Do("run %q as the owner of schema walpost to advance the sequences", walpost.Init),
	}
}

// Grants returns the statements that give a role the privileges of a relay. role is a quoted identifier.
func Grants(role string) []string {
	writable := slices.DeleteFunc(slices.Clone(Tables), func(name string) bool { return name == "walpost.operator_log" || name == "walpost.hold" })
	return bind("grantRelay", nil).fill("role", role).fill("tables", strings.Join(writable, ", ")).list()
}

// GrantWorkers returns the statement that gives a role the privileges on the table of CreateWorkers.
func GrantWorkers(role string) string { return bind("grantWorkers", nil).fill("role", role).sql() }

// WithGrants returns one statement that runs the given ones. What they create in the schema walpost gets the owner of
// walpost.checkpoint, and each role gets the privileges that it has on that table, up to what a relay needs.
func WithGrants(statements ...string) string {
	return bind("withGrants", nil).fill("statements", strings.Join(statements, ";\n")).sql()
}

// Usable returns ErrNoStore if a relay could not claim or save the checkpoint. It changes nothing.
func (s *Store) Usable(ctx context.Context) error {
	// refusal is the error that a write would get, from which accessHint derives its hint.
	refusal := func(code, message string) error {
		return &pgconn.PgError{Severity: "ERROR", Code: code, Message: message}
	}
	return s.do(ctx, "check access to the checkpoint", func(ctx context.Context, conn *pgx.Conn) error {
		access, err := one[struct {
			Standby, Complete, RowSecurity bool
			DeniedTable                    string
		}](ctx, conn, bind("checkAccess", nil))
		switch {
		case err != nil:
			return err
		case access.Standby:
			return refusal(pgerrcode.ReadOnlySQLTransaction, "the server is a standby")
		case access.RowSecurity:
			return refusal(pgerrcode.InsufficientPrivilege, "row-level security hides walpost's tables")
		case access.DeniedTable != "":
			return refusal(pgerrcode.InsufficientPrivilege, "permission denied for table "+access.DeniedTable)
		case !access.Complete:
			return ErrNoStore
		}
		return nil
	})
}

// accessHint returns the remedy for an ErrNoStore.
func accessHint(err error, conn *pgx.Conn) *problem.Remedy {
	switch state := pg.SQLState(err); {
	case state == pgerrcode.InsufficientPrivilege && strings.Contains(err.Error(), "row-level security"):
		return problem.Do("alter table %s disable row level security", strings.Join(Tables, " disable row level security; alter table "))
	case state == pgerrcode.InsufficientPrivilege:
		return problem.SQL(strings.Join(Grants(pg.QuoteIdent(conn.Config().User)), "; "))
	case state == pgerrcode.ReadOnlySQLTransaction, conn.PgConn().ParameterStatus("in_hot_standby") == "on":
		return problem.Do("also name the primary in postgres.dsn: a standby is read-only")
	}
	return problem.Do("run %q to create or upgrade walpost's tables", walpost.Init)
}

// Hidden is what a role can tell about walpost's tables without reading them. It covers all slots of the database.
type Hidden struct {
	Quarantine bool // events may be in quarantine
	History    bool // a relay has published, or a gap was recorded
}

// ReadHidden reports which of walpost's tables may have rows. It needs no privilege on them.
func ReadHidden(ctx context.Context, conn *pgx.Conn) (h Hidden, err error) {
	h, _, err = inquireOne[Hidden](ctx, conn, bind("guessContents", nil).plainErrors())
	return h, err
}

// Hidden is ReadHidden on the Store's connection.
func (s *Store) Hidden(ctx context.Context) (h Hidden, err error) {
	return fetch(ctx, s, "check which of walpost's tables have rows", func(ctx context.Context, conn *pgx.Conn) (Hidden, error) { return ReadHidden(ctx, conn) })
}
