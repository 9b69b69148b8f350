-- Version 2.
alter table walpost.checkpoint
  add column if not exists owner text not null default '',
  add column if not exists epoch bigint not null default 0;
alter table walpost.checkpoint
  add column if not exists producers text[] not null default '{}';
alter table walpost.checkpoint
  add column if not exists saved_at timestamptz,
  add column if not exists publication text not null default '',
  add column if not exists tables text[] not null default '{}',
  add column if not exists published_before xid8,
  add column if not exists next_before xid8,
  add column if not exists next_lsn pg_lsn,
  add column if not exists newer_before xid8,
  add column if not exists shifted_at timestamptz;
alter table walpost.checkpoint_offset
  add column if not exists older_offset bigint,
  add column if not exists newer_offset bigint,
  add column if not exists first_offset bigint;
alter table walpost.checkpoint_offset
  add column if not exists topic_id text;
alter table walpost.checkpoint
  add column if not exists recent text[] not null default '{}',
  add column if not exists ahead bigint,
  add column if not exists ahead_epoch bigint;
alter table walpost.checkpoint
  add column if not exists database_id text not null default '',
  add column if not exists installation text not null default '',
  add column if not exists in_doubt text not null default '';
create table if not exists walpost.gap (
  id                bigint generated always as identity primary key,
  slot              text not null,
  from_lsn          pg_lsn not null,
  to_lsn            pg_lsn,
  reason            text not null,
  detail            text not null,
  tables            text[] not null default '{}',
  published_before  xid8,
  offsets           jsonb,
  recent            text[] not null default '{}',
  requested_at      timestamptz,
  problem           text not null default '',
  rows_read         bigint not null default 0,
  deleted           bigint,
  counted_in        text not null default '',
  deletes           boolean not null default false,
  parts             jsonb,
  dropped           boolean not null default false,
  noted_at          timestamptz not null default now(),
  closed_at         timestamptz,
  closed_by         text,
  closed_because    text
);
alter table walpost.gap
  add column if not exists recent text[] not null default '{}',
  add column if not exists rows_read bigint not null default 0,
  add column if not exists deleted bigint,
  add column if not exists counted_in text not null default '',
  add column if not exists deletes boolean not null default false;
create table if not exists walpost.quarantine (
  id             bigint generated always as identity primary key,
  number         bigint,
  slot           text not null,
  state          text not null,
  commit_lsn     pg_lsn not null,
  ordinal        bigint not null,
  digest         uuid not null,
  reason         text not null,
  detail         text not null,
  event_id       text not null,
  source_table   text not null,
  topic          text not null,
  partition      integer not null,
  key            bytea,
  value          bytea,
  is_row         boolean not null,
  headers        jsonb not null,
  record_time    timestamptz not null,
  committed_at   timestamptz,
  noted_at       timestamptz not null default now(),
  attempts       integer not null default 1,
  retry_at       timestamptz,
  resolved_at    timestamptz,
  resolved_by    text,
  resolved_because text,
  value_bytes    integer,
  value_sha256   bytea,
  unique (slot, commit_lsn, ordinal, digest)
);
alter table walpost.quarantine
  add column if not exists number bigint,
  add column if not exists committed_at timestamptz;
alter table walpost.quarantine
  add column if not exists value_bytes integer,
  add column if not exists value_sha256 bytea;
drop index if exists walpost.quarantine_open;
create index if not exists quarantine_keys on walpost.quarantine (slot, topic, coalesce(sha256(key), ''), id) where state in ('refused', 'behind');
create index if not exists quarantine_topics on walpost.quarantine (slot, topic, id) where state = 'topic';
create index if not exists quarantine_due on walpost.quarantine (slot, retry_at) where retry_at is not null;
create table if not exists walpost.operator_log (
  id        bigint generated always as identity primary key,
  run       text not null,
  at        timestamptz not null default now(),
  slot      text not null,
  role      text not null default session_user,
  operator  text not null,
  command   text not null,
  arguments text[] not null,
  reason    text not null,
  plan      text[] not null,
  outcome   text
);
create or replace function walpost.sign_operation() returns trigger language plpgsql set search_path = pg_catalog, pg_temp as $$
begin
  new.at := clock_timestamp();
  new.role := session_user;
  new.operator := new.operator || ' from ' || coalesce(host(inet_client_addr()), 'the server');
  return new;
end $$;
create or replace trigger sign_operation before insert on walpost.operator_log for each row execute function walpost.sign_operation();
create table if not exists walpost.maintenance (
  slot       text primary key,
  started_at timestamptz not null default now(),
  until      timestamptz not null,
  reason     text not null,
  started_by text not null
);
create table if not exists walpost.replay (
  run         text primary key,
  slot        text not null,
  selection   jsonb not null,
  events      bigint not null,
  at_table    text not null,
  at_place    text not null,
  started_at  timestamptz not null default now(),
  updated_at  timestamptz not null default now(),
  finished_at timestamptz
);
create table if not exists walpost.kafka_only (
  slot        text not null,
  topic       text not null,
  partition   integer not null,
  log_offset  bigint not null,
  events      bigint not null,
  event_id    text not null,
  key         text not null,
  record_time timestamptz not null,
  uncertain   boolean not null,
  noted_at    timestamptz not null default now(),
  closed_at   timestamptz,
  closed_by   text,
  closed_because text,
  version     bigint,
  primary key (slot, topic, partition, log_offset)
);
alter table walpost.kafka_only
  add column if not exists version bigint;
alter table walpost.checkpoint
  add column if not exists compare_to pg_lsn;
alter table walpost.checkpoint
  add column if not exists advanced jsonb;
alter table walpost.checkpoint
  add column if not exists written_by xid8;
alter table walpost.checkpoint
  add column if not exists role text not null default '',
  add column if not exists in_vain text[] not null default '{}';
alter table walpost.checkpoint
  add column if not exists deleted bigint,
  add column if not exists counted_in text not null default '',
  add column if not exists deletes boolean not null default false;
alter table walpost.checkpoint
  add column if not exists parts jsonb,
  add column if not exists dropped boolean not null default true,
  alter column dropped set default false;
alter table walpost.gap
  add column if not exists parts jsonb,
  add column if not exists dropped boolean not null default true,
  alter column dropped set default false;
alter table walpost.checkpoint
  add column if not exists releasing bigint[] not null default '{}';
alter table walpost.checkpoint
  add column if not exists topic text[] not null default '{}';
create table if not exists walpost.cleaned (
  source_table text not null,
  slice        timestamptz not null,
  events       bigint not null,
  id_sum       bigint not null,
  id_xor       bigint not null,
  counted      bigint not null,
  oldest       timestamptz not null,
  newest       timestamptz not null,
  last_at      timestamptz not null default now(),
  dropped      bigint[] not null default '{}',
  primary key (source_table, slice)
);
alter table walpost.cleaned
  add column if not exists dropped bigint[] not null default '{}';
create table if not exists walpost.hold (
  id             bigint primary key,
  tenant_id      text,
  aggregate_type text,
  aggregate_id   text,
  until          timestamptz,
  reason         text not null,
  held_by        text not null,
  held_at        timestamptz not null default now(),
  check (tenant_id is not null or aggregate_type is not null)
);
create table if not exists walpost.readers (
  slot             text primary key,
  confirmed_before xid8,
  next_before      xid8 not null,
  next_lsn         pg_lsn not null
);
create table if not exists walpost.quarantine_part (
  slot       text not null,
  commit_lsn pg_lsn not null,
  ordinal    bigint not null,
  number     integer not null,
  data       bytea not null,
  primary key (slot, commit_lsn, ordinal, number)
);
create or replace function walpost.keep_unpublished() returns trigger language plpgsql as $$
begin
  if tg_op = 'TRUNCATE' and not exists (select from walpost.quarantine where state in ('refused', 'behind', 'topic')) then
    return null;
  end if;
  raise exception 'walpost.quarantine has events that are not published yet, and that nobody else keeps' using errcode = 'restrict_violation',
    hint = '"walpost quarantine list" shows them; "walpost quarantine retry" publishes them, "walpost quarantine discard" gives them up';
end $$;
create or replace trigger keep_truncated before truncate on walpost.quarantine
  for each statement execute function walpost.keep_unpublished();
create or replace trigger keep_deleted before delete on walpost.quarantine
  for each row when (old.state in ('refused', 'behind', 'topic') and current_setting('application_name') not like 'walpost/%') execute function walpost.keep_unpublished();
alter table walpost.checkpoint add column if not exists snapshot text not null default 'unknown';
alter table walpost.checkpoint alter column snapshot set default 'none';
