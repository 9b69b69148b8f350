package outbox

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// State says what became of an object.
type State string

// What Migrate did, or would do in a dry run.
const (
	Created   State = "created"   // it was not there
	Upgraded  State = "upgraded"  // it was of an older version
	Adopted   State = "adopted"   // it was there, made by other means, and fits
	Unchanged State = "unchanged" // it was there, of this version
)

// MigrateOptions are SchemaOptions and how to go about it.
type MigrateOptions struct {
	SchemaOptions
	// DryRun changes nothing and takes no lock that others wait for.
	DryRun bool
}

// MigrateStep is one object of a Report.
type MigrateStep struct {
	Object     string
	State      State
	Version    int      // version that the table has afterwards; a newer release may have made it
	Statements []string // SQL that was run, or would be
}

// MigrateReport says what Migrate found and did.
type MigrateReport struct {
	Steps  []MigrateStep
	DryRun bool
}

// Changed says whether there was something to do.
func (r MigrateReport) Changed() bool {
	return slices.ContainsFunc(r.Steps, func(s MigrateStep) bool { return s.State != Unchanged })
}

const (
	// The number is this package's: those who migrate at the same time wait for
	// each other. A lock of the transaction also holds behind a pooler.
	migrateLock = `select pg_advisory_xact_lock(7238917643520194)`
	// lockWait is longer than a migration takes that another instance has begun.
	lockWait      = `select set_config('lock_timeout', '1min', true) where current_setting('lock_timeout') = '0'`
	lockTimeout   = `select set_config('lock_timeout', '5s', true)`
	migrateHolder = `
select 'PID ' || l.pid || ' (role ' || coalesce(a.usename::text, '') || ')' from pg_locks l left join pg_stat_activity a on a.pid = l.pid
 where l.locktype = 'advisory' and l.granted and l.objsubid = 1 and l.database = (select oid from pg_database where datname = current_database())
   and (l.classid::bigint << 32 | l.objid::bigint) = 7238917643520194 limit 1`

	versionTable = `
create table if not exists walpost.outbox_schema (
  object     text primary key,
  version    integer not null,
  applied_at timestamptz not null default now(),
  applied_by text not null default session_user
)`
	createSchema   = `create schema if not exists walpost`
	schemaThere    = `select exists (select from pg_namespace where nspname = 'walpost')`
	versionThere   = `select to_regclass('walpost.outbox_schema') is not null`
	mayCreate      = `select has_schema_privilege('walpost', 'create')`
	mayNote        = `select has_table_privilege('walpost.outbox_schema', 'insert')`
	versionOf      = `select coalesce((select version from walpost.outbox_schema where object = $1), 0)`
	setVersion     = `insert into walpost.outbox_schema (object, version) values ($1, $2) on conflict (object) do update set version = excluded.version, applied_at = now(), applied_by = session_user`
	firstSchema    = `select coalesce(current_schema(), '')`
	tableThere     = `select to_regclass($1) is not null`
	functionThere  = `select exists (select from pg_proc p join pg_namespace n on n.oid = p.pronamespace where n.nspname = $1 and p.proname = $2 and p.pronargs = 0)`
	columnsOfTable = `select attname::text from pg_attribute where attrelid = to_regclass($1) and attnum > 0 and not attisdropped`
)

// Migrate makes what is missing, in one transaction: all of it or nothing. It
// can run at every start of every instance: they wait for each other, and all
// but the first find nothing to do. A table that is there already, because
// "walpost init" or another tool made it, is taken over as it is if it has the
// columns, and never altered. What a newer release has made fits this one, too: each step
// only adds. In an upgrade, new tables and functions get the privileges of the existing tables.
// Default privileges of PUBLIC, anon and authenticated are revoked on the tables that it creates.
//
// A Consumer works with version 8 of its tables, unless it has workers. If the role lacks the privileges
// to upgrade them further, Migrate reports them as Unchanged, with the version that they have.
// Versions 9 to 11 are reported as 8 unless the role may write to walpost.outbox_schema and finds them there.
func Migrate(ctx context.Context, db Beginner, o MigrateOptions) (MigrateReport, error) {
	return migrateDatabase(ctx, pgxDatabase{db}, o)
}

func migrateDatabase(ctx context.Context, db database, o MigrateOptions) (MigrateReport, error) {
	report := MigrateReport{DryRun: o.DryRun}
	objects, err := o.objects()
	if err != nil {
		return report, err
	}
	// Mostly there is nothing to do, and then it takes no lock: any role that may connect to the database could
	// hold that one, and with it the start of every service.
	report, err = migrate(ctx, db, objects, true)
	if err == nil && !o.DryRun && report.Changed() {
		report, err = migrate(ctx, db, objects, false)
	}
	report.DryRun = o.DryRun
	return report, err
}

func migrate(ctx context.Context, db database, objects []object, dry bool) (MigrateReport, error) {
	var report MigrateReport
	tx, err := db.begin(ctx)
	if err != nil {
		return report, fmt.Errorf("migrate: begin: %w", err)
	}
	defer tx.rollback(ctx)
	m := &migration{tx: tx, dry: dry}
	if err := m.prepare(ctx); err != nil {
		return report, migrateError("prepare", err)
	}
	for _, b := range objects {
		step, err := m.object(ctx, b)
		if err != nil {
			return report, migrateError(name(b.table), err)
		}
		report.Steps = append(report.Steps, step)
	}
	if dry || !report.Changed() { // a refused upgrade must not leave the schema walpost behind
		return report, nil
	}
	if err := tx.commit(ctx); err != nil {
		return report, migrateError("commit", err)
	}
	return report, nil
}

type migration struct {
	tx       transaction
	dry      bool
	schema   string // in which tables without a schema are made
	versions bool   // the version table is there
	adopts   bool   // the role may not write to it: it can only find that everything is there
}

func (m *migration) prepare(ctx context.Context) error {
	if !m.dry {
		if err := m.lock(ctx); err != nil {
			return err
		}
	}
	var there bool
	if err := m.tx.queryRow(ctx, schemaThere).Scan(&there); err != nil {
		return err
	}
	// "if not exists" asks for the right to create even when it exists.
	if !there && !m.dry {
		if err := m.tx.exec(ctx, createSchema); err != nil {
			return err
		}
		there = true
	}
	if err := m.tx.queryRow(ctx, versionThere).Scan(&m.versions); err != nil {
		return err
	}
	if there {
		sql := mayCreate
		if m.versions {
			sql = mayNote
		}
		var may bool
		if err := m.tx.queryRow(ctx, sql).Scan(&may); err != nil {
			return err
		}
		if may && !m.versions && !m.dry {
			if err := m.exec(ctx, []string{versionTable, revokeSQL("walpost.outbox_schema")}); err != nil {
				return err
			}
		}
		m.versions, m.adopts = may && (m.versions || !m.dry), !may
	}
	return m.tx.queryRow(ctx, firstSchema).Scan(&m.schema)
}

// lock waits for others who migrate, and says who they are where that takes too long.
func (m *migration) lock(ctx context.Context) error {
	if err := m.tx.exec(ctx, lockWait); err != nil {
		return err
	}
	part, err := m.tx.savepoint(ctx)
	if err != nil {
		return err
	}
	if err := part.exec(ctx, migrateLock); err != nil {
		part.rollback(ctx)
		var who string
		if sqlState(err) != "55P03" || m.tx.queryRow(ctx, migrateHolder).Scan(&who) != nil {
			return err
		}
		return &Error{Text: "another session is migrating: " + who, HintText: "retry when that session has finished; if it is not one of your services, terminate it with pg_terminate_backend", Err: err}
	}
	if err := part.commit(ctx); err != nil {
		return err
	}
	return m.tx.exec(ctx, lockTimeout)
}

func (m *migration) object(ctx context.Context, b object) (MigrateStep, error) {
	if len(b.table) == 1 {
		if m.schema == "" {
			return MigrateStep{}, &Error{Text: "no schema in the search path exists", HintText: "use schema-qualified table names, or create the schema"}
		}
		b.table = pgx.Identifier{m.schema, b.table[0]}
	}
	step := MigrateStep{Object: name(b.table), State: Unchanged, Version: len(b.steps)}
	version := 0
	if m.versions {
		if err := m.tx.queryRow(ctx, versionOf, step.Object).Scan(&version); err != nil {
			return step, err
		}
	}
	there, err := m.there(ctx, b)
	switch {
	case err != nil:
		return step, err
	case version > len(b.steps) && there:
		step.Version = version // a newer release made it, and steps only add
		return step, nil
	case version > 0 && !there:
		step.State, version = Created, 0 // it was dropped
	case version == 0 && there:
		step.State, version = Adopted, 1
		if err := m.fits(ctx, b); err != nil {
			return step, err
		}
		if b.part == Consumption {
			err = m.tx.queryRow(ctx, installedVersionSQL, b.table[0]).Scan(&version)
			if err != nil {
				return step, err
			}
			version = min(version, len(b.steps))
		}
		if m.adopts && version == len(b.steps) {
			step.State = Unchanged
		}
	case version == 0:
		step.State = Created
	case version < len(b.steps):
		step.State = Upgraded
	}
	for _, statements := range b.steps[version:] {
		for _, s := range statements {
			if s == createSchema && !m.dry {
				continue // prepare did
			}
			step.Statements = append(step.Statements, s)
		}
	}
	if m.dry || step.State == Unchanged {
		return step, nil
	}
	// The savepoint lets the transaction continue if the role may not run an optional upgrade.
	err = transact(ctx, m.tx.savepoint, func(transaction) error {
		if err := m.run(ctx, b, step); err != nil || m.adopts {
			return err
		}
		return m.tx.exec(ctx, setVersion, step.Object, step.Version)
	})
	if sqlState(err) == "42501" && b.sufficient > 0 && version >= b.sufficient {
		return MigrateStep{Object: step.Object, State: Unchanged, Version: version}, nil
	}
	return step, err
}

func (m *migration) there(ctx context.Context, b object) (there bool, err error) {
	if b.part == Guard {
		err = m.tx.queryRow(ctx, functionThere, b.table[0], b.table[1]).Scan(&there)
	} else {
		err = m.tx.queryRow(ctx, tableThere, b.table.Sanitize()).Scan(&there)
	}
	return there, err
}

// fits refuses a table that Write or a Consumer could not use.
func (m *migration) fits(ctx context.Context, b object) error {
	if b.part == Consumption {
		return m.refuseForeignProcessedEvents(ctx, b.table)
	}
	if len(b.needs) == 0 {
		return nil
	}
	have, err := collectRows(ctx, m.tx, scanText, columnsOfTable, b.table.Sanitize())
	if err != nil {
		return err
	}
	var lacks []string
	for _, c := range columns {
		if !slices.Contains(have, c) {
			lacks = append(lacks, c)
		}
	}
	if len(lacks) == 0 {
		return nil
	}
	return &Error{
		Text:     "the table exists, but has no column " + strings.Join(lacks, ", "),
		HintText: "choose another name for the outbox, or add the columns as defined by outbox.SQL",
	}
}

func name(table pgx.Identifier) string { return strings.Join(table, ".") }

func migrateError(doing string, err error) error {
	e := &Error{Text: "migrate: " + doing, Err: err}
	switch sqlState(err) {
	case "42501":
		e.HintText = "run Migrate as the tables' owner; if the tables do not exist, run the statements from outbox.SQL as a role with the CREATE privilege"
	case "55P03":
		e.HintText = "another session holds a lock; nothing was changed, so run it again"
	}
	if h, ok := err.(*Error); ok {
		e.HintText = h.HintText
	}
	return e
}
