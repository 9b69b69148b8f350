package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Tables are those that Statements make.
var Tables = []string{
	"walpost.checkpoint", "walpost.checkpoint_offset", "walpost.gap", "walpost.quarantine", "walpost.quarantine_part", "walpost.operator_log",
	"walpost.maintenance", "walpost.replay", "walpost.kafka_only", "walpost.cleaned", "walpost.hold", "walpost.readers",
}

// Functions are those that they need.
var Functions = []string{"walpost.keep_unpublished()", "walpost.sign_operation()"}

// Statements create both in a new installation. The schema walpost must exist.
func Statements() []string {
	return []string{createHeader, createOffsets, createGap, createQuarantine, indexKeys, indexTopics, indexDue, createOperatorLog, signOperation, signOperations, createMaintenance, createReplay, createKafkaOnly, createCleaned, createHold, createReaders, createParts, createKeeper, keepTruncated, keepDeletedRows, storeVersion()}
}

// Upgrade runs all migrations: it upgrades older tables and creates missing ones, with the privileges
// of walpost.checkpoint. It may be run any number of times.
func Upgrade() []string { return []string{migrateFrom(0)} }

// Current is an SQL condition: no table, column or trigger of version 2 is missing. ReadSchema
// reports the version.
const Current = `((select count(*) = 17 from pg_attribute
          where attrelid = to_regclass('walpost.checkpoint') and attname in ('epoch', 'producers', 'newer_before', 'snapshot', 'ahead_epoch', 'in_doubt', 'compare_to', 'advanced', 'written_by', 'in_vain', 'deleted', 'counted_in', 'releasing', 'parts', 'dropped', 'topic', 'database_id') and not attisdropped)
        and (select count(*) = 2 from pg_attribute
          where attrelid = to_regclass('walpost.checkpoint_offset') and attname in ('first_offset', 'topic_id') and not attisdropped)
        and (select count(*) = 6 from pg_attribute
          where attrelid = to_regclass('walpost.gap') and attname in ('recent', 'rows_read', 'deleted', 'counted_in', 'parts', 'dropped') and not attisdropped)
        and (select count(*) = 3 from pg_attribute
          where attrelid = to_regclass('walpost.quarantine') and attname in ('number', 'committed_at', 'value_sha256') and not attisdropped)
        and to_regclass('walpost.quarantine_due') is not null and to_regclass('walpost.operator_log') is not null
        and to_regclass('walpost.maintenance') is not null and to_regclass('walpost.replay') is not null
        and exists (select from pg_attribute where attrelid = to_regclass('walpost.kafka_only') and attname = 'version' and not attisdropped)
        and exists (select from pg_attribute where attrelid = to_regclass('walpost.cleaned') and attname = 'dropped' and not attisdropped)
        and to_regclass('walpost.hold') is not null and to_regclass('walpost.readers') is not null
        and to_regclass('walpost.quarantine_part') is not null
        and (select count(*) = 2 from pg_trigger where tgrelid = to_regclass('walpost.quarantine') and tgname in ('keep_truncated', 'keep_deleted')))`

// logColumns are the columns of walpost.operator_log that a relay may insert.
const logColumns = "run, at, slot, role, operator, command, arguments, reason, plan, outcome"

// Grants are the rights that the relay's role needs on the tables.
func Grants(role string) []string {
	const log = "walpost.operator_log" // what is in it, stays
	const hold = "walpost.hold"        // the relay obeys holds, and ends none
	others := slices.DeleteFunc(slices.Clone(Tables), func(name string) bool { return name == log || name == hold })
	return []string{
		"grant usage on schema walpost to " + role,
		"grant select, insert, update, delete on " + strings.Join(others, ", ") + " to " + role,
		"grant select on " + hold + " to " + role,
		// Not the log's id, nor its sequence: with the last number there is, no command could be logged any more.
		"grant select, insert (" + logColumns + ") on " + log + " to " + role,
		"grant update on sequence walpost.gap_id_seq, walpost.quarantine_id_seq to " + role,
	}
}

// BeginSQL is what Begin notes, for an operator who makes the slot right afterwards.
func BeginSQL(slot string) string {
	return `insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, published_before, database_id)
values (` + pg.QuoteLiteral(slot) + `, '', 0, '0/0', '', pg_snapshot_xmin(pg_current_snapshot()), ` + databaseID + `)`
}

// BeganSQL notes where that slot begins, right after it was made. What is noted already stays: should the
// slot be made anew before the first relay has run, that one finds another position.
func BeganSQL(slot string) string {
	return `update walpost.checkpoint c set next_before = published_before, next_lsn = s.confirmed_flush_lsn, saved_at = now(),
       system_identifier = (select system_identifier::text from pg_control_system()),
       counted_in = ` + countedIn + `
  from pg_replication_slots s where s.slot_name = c.slot and c.slot = ` + pg.QuoteLiteral(slot) + ` and c.epoch = 0 and c.next_lsn is null`
}

const createHeader = `create table if not exists walpost.checkpoint (
  slot              text primary key,
  system_identifier text not null,
  timeline          integer not null,
  lsn               pg_lsn not null,
  kafka_cluster     text not null,
  updated_at        timestamptz not null default now(),
  owner             text not null default '',
  epoch             bigint not null default 0,
  producers         text[] not null default '{}',
  saved_at          timestamptz,
  publication       text not null default '',
  tables            text[] not null default '{}',
  published_before  xid8,
  next_before       xid8,
  next_lsn          pg_lsn,
  newer_before      xid8,
  shifted_at        timestamptz,
  snapshot          text not null default 'none',
  recent            text[] not null default '{}',
  ahead             bigint,
  ahead_epoch       bigint,
  database_id       text not null default '',
  installation      text not null default '',
  in_doubt          text not null default '',
  compare_to        pg_lsn,
  advanced          jsonb,
  written_by        xid8,
  role              text not null default '',
  in_vain           text[] not null default '{}',
  deleted           bigint,
  counted_in        text not null default '',
  deletes           boolean not null default false,
  parts             jsonb,
  dropped           boolean not null default false,
  releasing         bigint[] not null default '{}',
  topic             text[] not null default '{}'
) with (fillfactor = 50)`

const addOwner = `alter table walpost.checkpoint
  add column if not exists owner text not null default '',
  add column if not exists epoch bigint not null default 0`

const addHistory = `alter table walpost.checkpoint
  add column if not exists saved_at timestamptz,
  add column if not exists publication text not null default '',
  add column if not exists tables text[] not null default '{}',
  add column if not exists published_before xid8,
  add column if not exists next_before xid8,
  add column if not exists next_lsn pg_lsn,
  add column if not exists newer_before xid8,
  add column if not exists shifted_at timestamptz`

const addGapRecent = `alter table walpost.gap
  add column if not exists recent text[] not null default '{}',
  add column if not exists rows_read bigint not null default 0,
  add column if not exists deleted bigint,
  add column if not exists counted_in text not null default '',
  add column if not exists deletes boolean not null default false`

const addAhead = `alter table walpost.checkpoint
  add column if not exists recent text[] not null default '{}',
  add column if not exists ahead bigint,
  add column if not exists ahead_epoch bigint`

const addOlderOffsets = `alter table walpost.checkpoint_offset
  add column if not exists older_offset bigint,
  add column if not exists newer_offset bigint,
  add column if not exists first_offset bigint`

// written_by is the transaction that has written the row. Where that is not the one that the
// server names, the row came from a dump.
const addWrittenBy = `alter table walpost.checkpoint
  add column if not exists written_by xid8`

// role is whose rights the relay has, and in_vain what it has waited for in vain at its start.
const addRole = `alter table walpost.checkpoint
  add column if not exists role text not null default '',
  add column if not exists in_vain text[] not null default '{}'`

// setWrittenBy is for an update that may come before a relay has looked at written_by.
const setWrittenBy = `written_by = case when checkpoint.written_by::xid = checkpoint.xmin then pg_current_xact_id() end`

const addProducers = `alter table walpost.checkpoint
  add column if not exists producers text[] not null default '{}'`

const createOffsets = `create table if not exists walpost.checkpoint_offset (
  slot         text not null,
  topic        text not null,
  partition    integer not null,
  log_offset   bigint not null,
  older_offset bigint,
  newer_offset bigint,
  first_offset bigint,
  topic_id     text,
  primary key (slot, topic, partition)
) with (fillfactor = 50)`

// migrations[n] takes the tables from version n to n+1. A migration only adds, so that an older relay
// keeps working, and it is idempotent, so that running all of them restores what was dropped. To
// change the tables, append a migration and extend Statements; never edit a released migration.
var migrations = [][]string{
	// Version 1. A new installation gets these two tables with the columns of version 2.
	{createHeader, createOffsets},
	// Version 2.
	append([]string{
		addOwner, addProducers, addHistory, addOlderOffsets, addTopicID, addAhead, addInstallation, createGap, addGapRecent,
		createQuarantine, addNumber, addReference, dropIndexOfKeys, indexKeys, indexTopics, indexDue,
		createOperatorLog, signOperation, signOperations, createMaintenance, createReplay, createKafkaOnly, addLostVersion,
		addCompareTo, addAdvanced, addWrittenBy, addRole, addDeleted, addPartitions, addGapPartitions, addReleasing, addTopic,
		createCleaned, addCleanedPartitions, createHold, createReaders, createParts, createKeeper, keepTruncated, keepDeletedRows,
	}, addSnapshot...),
}

// migrateFrom returns one statement that runs the migrations after a version and stores the new
// version. It never lowers the stored one.
func migrateFrom(version int) string {
	var statements []string
	for i := version; i < len(migrations); i++ {
		statements = append(statements, fmt.Sprintf("-- Version %d.\n%s", i+1, strings.Join(migrations[i], ";\n")))
	}
	stored := storedVersion("'walpost.checkpoint'::regclass")
	return WithGrants(append(statements, fmt.Sprintf("if coalesce(%s, 0) < %d then\n  %s;\nend if", stored, len(migrations), storeVersion()))...)
}

// WithGrants returns one statement that runs the given ones. What they create in the schema walpost
// gets the owner of walpost.checkpoint, and each role gets the privileges that it has on that table,
// up to what a relay needs.
func WithGrants(statements ...string) string {
	return `do $walpost$ declare
  tables_before oid[] := array(select oid from pg_class where relnamespace = 'walpost'::regnamespace);
  functions_before oid[] := array(select oid from pg_proc where pronamespace = 'walpost'::regnamespace);
  command text;
begin
` + strings.Join(statements, ";\n") + `;
-- In an upgrade, new objects get the owner and the privileges of walpost.checkpoint.
for command in
  with model as (select relowner as owner, coalesce(relacl, acldefault('r', relowner)) as acl from pg_class
                  where oid = 'walpost.checkpoint'::regclass and oid = any (tables_before)),
  added as (select oid::regclass as name, relname, relkind, relowner from pg_class
             where relnamespace = 'walpost'::regnamespace and relkind in ('r', 'S') and oid <> all (tables_before))
  select format('alter table %s owner to %s', name, owner::regrole) from added, model where relkind = 'r' and relowner <> owner
  union all
  select format('alter function %s owner to %s', oid::regprocedure, owner::regrole) from pg_proc, model
   where pronamespace = 'walpost'::regnamespace and oid <> all (functions_before) and proowner <> owner
  union all
  select format('grant %s %s on %s to %s', privilege_type,
                case when relname = 'operator_log' and privilege_type = 'INSERT' then '(` + logColumns + `)' end,
                name, case when grantee = 0 then 'public' else grantee::regrole::text end)
    from added, model, aclexplode(acl)
   where grantee <> owner and privilege_type = any (case
           when relname in ('gap_id_seq', 'quarantine_id_seq') then '{UPDATE}'::text[] when relkind = 'S' then '{}'
           when relname = 'hold' then '{SELECT}' when relname = 'operator_log' then '{SELECT,INSERT}'
           when relname = 'poll_cursor' then '{SELECT,INSERT,UPDATE}' else '{SELECT,INSERT,UPDATE,DELETE}' end)
loop
  execute command;
end loop;
end $walpost$`
}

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

// Logical replication copies rows, and not how far the sequences are that number them. On
// the new server the next row would get a number that is taken.

const (
	// renumber sets a sequence past the newest row.
	renumber = `setval(pg_get_serial_sequence('walpost.TABLE', 'id'),
       greatest(nextval(pg_get_serial_sequence('walpost.TABLE', 'id')), (select max(id) from walpost.TABLE)))`

	behind = `case when has_sequence_privilege(pg_get_serial_sequence('walpost.TABLE', 'id'), 'usage, select')
       then (select coalesce(max(id) > coalesce(pg_sequence_last_value(pg_get_serial_sequence('walpost.TABLE', 'id')::regclass), 0), false) from walpost.TABLE)
       else false end`
)

var numberedTables = []string{"gap", "quarantine", "operator_log"}

func ofNumbered(sql, separator string) string {
	var list []string
	for _, table := range numberedTables {
		list = append(list, strings.ReplaceAll(sql, "TABLE", table))
	}
	return strings.Join(list, separator)
}

// Renumber sets the sequences. It needs their owner, or the right to update them.
func Renumber() string { return "select " + ofNumbered(renumber, ",\n       ") }

// NumbersBehind is an SQL condition: a next row would get a number that is taken.
func NumbersBehind() string { return ofNumbered(behind, "\n    or ") }

// numbered calls a statement, and again when it failed because its number was taken. In a
// transaction that is too late.
func numbered(ctx context.Context, db Executor, statement func() error) error {
	err := statement()
	taken, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || taken.Code != pgerrcode.UniqueViolation || !slices.Contains(numberedTables, taken.TableName) {
		return err
	}
	// Only that sequence: the relay's role may not set the one of the log.
	rows, failed := db.Query(ctx, "select "+strings.ReplaceAll(renumber, "TABLE", taken.TableName))
	if failed == nil {
		rows.Close()
		failed = rows.Err()
	}
	if failed != nil {
		return &pg.Error{
			Text:     "the sequences of walpost's tables are behind the existing rows, for example after logical replication: " + err.Error(),
			HintText: `run "walpost init" as the owner of schema walpost to advance the sequences`,
		}
	}
	return statement()
}
