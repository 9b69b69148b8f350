package checkpoint

import (
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/pg"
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
