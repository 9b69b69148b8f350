SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE SCHEMA walpost;
CREATE FUNCTION walpost.keep_unpublished() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  if tg_op = 'TRUNCATE' and not exists (select from walpost.quarantine where state in ('refused', 'behind', 'topic')) then
    return null;
  end if;
  raise exception 'walpost.quarantine has events that are not published yet, and that nobody else keeps' using errcode = 'restrict_violation',
    hint = '"walpost quarantine list" shows them; "walpost quarantine retry" publishes them, "walpost quarantine discard" gives them up';
end $$;
CREATE FUNCTION walpost.sign_operation() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  new.at := clock_timestamp();
  new.role := session_user;
  new.operator := new.operator || ' from ' || coalesce(host(inet_client_addr()), 'the server');
  return new;
end $$;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE walpost.checkpoint (
    slot text NOT NULL,
    system_identifier text NOT NULL,
    timeline integer NOT NULL,
    lsn pg_lsn NOT NULL,
    kafka_cluster text NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    owner text DEFAULT ''::text NOT NULL,
    epoch bigint DEFAULT 0 NOT NULL,
    producers text[] DEFAULT '{}'::text[] NOT NULL,
    saved_at timestamp with time zone,
    publication text DEFAULT ''::text NOT NULL,
    tables text[] DEFAULT '{}'::text[] NOT NULL,
    published_before xid8,
    next_before xid8,
    next_lsn pg_lsn,
    newer_before xid8,
    shifted_at timestamp with time zone,
    snapshot text DEFAULT 'none'::text NOT NULL,
    recent text[] DEFAULT '{}'::text[] NOT NULL,
    ahead bigint,
    ahead_epoch bigint,
    database_id text DEFAULT ''::text NOT NULL,
    installation text DEFAULT ''::text NOT NULL,
    in_doubt text DEFAULT ''::text NOT NULL,
    compare_to pg_lsn,
    advanced jsonb,
    written_by xid8,
    role text DEFAULT ''::text NOT NULL,
    in_vain text[] DEFAULT '{}'::text[] NOT NULL,
    deleted bigint,
    counted_in text DEFAULT ''::text NOT NULL,
    deletes boolean DEFAULT false NOT NULL,
    parts jsonb,
    dropped boolean DEFAULT false NOT NULL,
    releasing bigint[] DEFAULT '{}'::bigint[] NOT NULL,
    topic text[] DEFAULT '{}'::text[] NOT NULL,
    snapshot_progress jsonb,
    exact_lsn pg_lsn,
    exact_epoch bigint
)
WITH (fillfactor='50');
COMMENT ON TABLE walpost.checkpoint IS 'walpost schema version 4';
CREATE TABLE walpost.checkpoint_offset (
    slot text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    log_offset bigint NOT NULL,
    older_offset bigint,
    newer_offset bigint,
    first_offset bigint,
    topic_id text,
    last_write bigint[]
)
WITH (fillfactor='50');
CREATE TABLE walpost.cleaned (
    source_table text NOT NULL,
    slice timestamp with time zone NOT NULL,
    events bigint NOT NULL,
    id_sum bigint NOT NULL,
    id_xor bigint NOT NULL,
    counted bigint NOT NULL,
    oldest timestamp with time zone NOT NULL,
    newest timestamp with time zone NOT NULL,
    last_at timestamp with time zone DEFAULT now() NOT NULL,
    dropped bigint[] DEFAULT '{}'::bigint[] NOT NULL
);
CREATE TABLE walpost.gap (
    id bigint NOT NULL,
    slot text NOT NULL,
    from_lsn pg_lsn NOT NULL,
    to_lsn pg_lsn,
    reason text NOT NULL,
    detail text NOT NULL,
    tables text[] DEFAULT '{}'::text[] NOT NULL,
    published_before xid8,
    offsets jsonb,
    recent text[] DEFAULT '{}'::text[] NOT NULL,
    requested_at timestamp with time zone,
    problem text DEFAULT ''::text NOT NULL,
    rows_read bigint DEFAULT 0 NOT NULL,
    deleted bigint,
    counted_in text DEFAULT ''::text NOT NULL,
    deletes boolean DEFAULT false NOT NULL,
    parts jsonb,
    dropped boolean DEFAULT false NOT NULL,
    noted_at timestamp with time zone DEFAULT now() NOT NULL,
    closed_at timestamp with time zone,
    closed_by text,
    closed_because text
);
ALTER TABLE walpost.gap ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME walpost.gap_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE walpost.hold (
    id bigint NOT NULL,
    tenant_id text,
    aggregate_type text,
    aggregate_id text,
    until timestamp with time zone,
    reason text NOT NULL,
    held_by text NOT NULL,
    held_at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT hold_check CHECK (((tenant_id IS NOT NULL) OR (aggregate_type IS NOT NULL)))
);
CREATE TABLE walpost.kafka_only (
    slot text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    log_offset bigint NOT NULL,
    events bigint NOT NULL,
    event_id text NOT NULL,
    key text NOT NULL,
    record_time timestamp with time zone NOT NULL,
    uncertain boolean NOT NULL,
    noted_at timestamp with time zone DEFAULT now() NOT NULL,
    closed_at timestamp with time zone,
    closed_by text,
    closed_because text,
    version bigint
);
CREATE TABLE walpost.maintenance (
    slot text NOT NULL,
    started_at timestamp with time zone DEFAULT now() NOT NULL,
    until timestamp with time zone NOT NULL,
    reason text NOT NULL,
    started_by text NOT NULL
);
CREATE TABLE walpost.operator_log (
    id bigint NOT NULL,
    run text NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL,
    slot text NOT NULL,
    role text DEFAULT SESSION_USER NOT NULL,
    operator text NOT NULL,
    command text NOT NULL,
    arguments text[] NOT NULL,
    reason text NOT NULL,
    plan text[] NOT NULL,
    outcome text
);
ALTER TABLE walpost.operator_log ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME walpost.operator_log_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE walpost.quarantine (
    id bigint NOT NULL,
    number bigint,
    slot text NOT NULL,
    state text NOT NULL,
    commit_lsn pg_lsn NOT NULL,
    ordinal bigint NOT NULL,
    digest uuid NOT NULL,
    reason text NOT NULL,
    detail text NOT NULL,
    event_id text NOT NULL,
    source_table text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    key bytea,
    value bytea,
    is_row boolean NOT NULL,
    headers jsonb NOT NULL,
    record_time timestamp with time zone NOT NULL,
    committed_at timestamp with time zone,
    noted_at timestamp with time zone DEFAULT now() NOT NULL,
    attempts integer DEFAULT 1 NOT NULL,
    retry_at timestamp with time zone,
    resolved_at timestamp with time zone,
    resolved_by text,
    resolved_because text,
    value_bytes integer,
    value_sha256 bytea
);
ALTER TABLE walpost.quarantine ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME walpost.quarantine_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE walpost.quarantine_part (
    slot text NOT NULL,
    commit_lsn pg_lsn NOT NULL,
    ordinal bigint NOT NULL,
    number integer NOT NULL,
    data bytea NOT NULL
);
CREATE TABLE walpost.readers (
    slot text NOT NULL,
    confirmed_before xid8,
    next_before xid8 NOT NULL,
    next_lsn pg_lsn NOT NULL
);
CREATE TABLE walpost.replay (
    run text NOT NULL,
    slot text NOT NULL,
    selection jsonb NOT NULL,
    events bigint NOT NULL,
    at_table text NOT NULL,
    at_place text NOT NULL,
    started_at timestamp with time zone DEFAULT now() NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    finished_at timestamp with time zone
);
INSERT INTO walpost.checkpoint VALUES ('orders_slot', '7000000000000000001', 1, '0/0', '', '2027-01-09 09:05:37.13179+00', 'instance-1', 1, '{}', NULL, '', '{}', NULL, NULL, NULL, NULL, NULL, 'none', '{}', NULL, 1, '', '', '', NULL, NULL, NULL, '', '{}', NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '{}', '{}', NULL, NULL, NULL);
INSERT INTO walpost.checkpoint VALUES ('kinds', '7000000000000000001', 1, '0/9000', '', '2027-01-09 09:05:41.0888+00', 'instance-1', 1, '{}', '2027-01-09 09:05:44.598282+00', '', '{}', NULL, '943', '0/1859D90', '944', '2027-01-09 09:05:44.626458+00', 'none', '{"771 public.a","772 public.\"b c\"","{\"deleted\":true}","{\"counted\":[7],\"rows\":8}","{\"table\":\"public.a\",\"column\":\"seq\",\"number\":8,\"says\":{\"n\":\"x\"}}"}', NULL, 1, '', '', '', NULL, '{"To": 2, "From": 1, "parts": [], "recent": ["771 public.a", "772 public.\"b c\"", "{\"counted\":[7],\"rows\":6}", "{\"table\":\"public.a\",\"column\":\"seq\",\"number\":6,\"says\":{\"n\":\"x\"}}"], "NotedAt": "2026-01-02T03:04:05.000006Z", "Offsets": null, "deleted": 6, "Promoted": false, "counted_in": "1 2 3", "PublishedBefore": "300"}', '950', 'postgres', '{}', 8, '1 2 3', true, '[]', false, '{}', '{}', NULL, NULL, 1);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (8, 'orders_slot', '0/108', '0/9000', 'slot_lost', 'counter_reset_from_time', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has from 2026-03-04T05:06:07Z on (older rows were skipped by --from); unproven up to WAL byte 36864, because PostgreSQL''s count of deleted rows was interrupted, as by a crash, a failover, a restore, an upgrade or a dropped table; if only walpost deletes outbox rows, nothing is missing: "walpost recover --confirm REASON". Set retention.only_walpost_deletes to answer this in advance', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:37.958129+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (1, 'orders_slot', '0/101', '0/9000', 'slot_lost', 'dropped_before_backfill', '{}', '300', NULL, '{asked}', NULL, 'public.old was dropped before its backfill, so its events may be missing; if they are needed, have the application write them again; then "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:37.249917+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (2, 'orders_slot', '0/102', '0/9000', 'slot_lost', 'last_rows_unknown', '{}', '300', NULL, '{asked}', NULL, 'walpost cannot determine which rows of public.outbox were published last before the table was dumped or rewritten, and topic orders may have deleted their records by retention; "walpost recover --plan" counts the events that Kafka lacks; "walpost recover --from TIME" publishes those written since TIME, and "--from all" all of them; if "walpost drain" succeeded before, and nothing was written since: "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:37.381126+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (3, 'orders_slot', '0/103', '0/9000', 'slot_lost', 'rows_unknown', '{}', '300', NULL, '{asked}', NULL, 'walpost cannot determine which rows of public.outbox were published before: the table was rewritten, or came from a dump, and Kafka has deleted records, such as the first 70 of orders/0; "walpost recover --plan" counts the events that Kafka lacks; "walpost recover --from TIME" publishes those written since TIME, and "--from all" all of them', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:37.459706+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (9, 'orders_slot', '0/109', '0/9000', 'slot_lost', 'declaration_void', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; 3 rows were deleted since the gap began, which voids retention.only_walpost_deletes: events may be missing; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:38.027736+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (4, 'orders_slot', '0/104', '0/9000', 'slot_lost', 'search_incomplete', '{}', '300', NULL, '{asked}', NULL, 'nothing was sent from public.outbox, because its rows may have been published before, and topic orders may have deleted their records; "walpost recover --from all" publishes the rows that it does not find in Kafka; --from TIME leaves out older ones', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:37.631082+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (5, 'orders_slot', '0/105', '0/9000', 'slot_lost', 'counter_delayed', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; unproven up to WAL byte 36864, because PostgreSQL 14 does not count deleted rows reliably; if only walpost deletes outbox rows, nothing is missing: "walpost recover --confirm REASON". Set retention.only_walpost_deletes to answer this in advance', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:37.685651+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (13, 'orders_slot', '0/10D', '0/9000', 'slot_lost', 'deleted_from_time', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has from 2026-03-04T05:06:07Z on (older rows were skipped by --from); 3 rows were deleted since the gap began: events may be missing; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:38.320786+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (6, 'orders_slot', '0/106', '0/9000', 'slot_lost', 'counter_off', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; unproven up to WAL byte 36864, because track_counts is off for the server, this database or a role, or the server refuses to show its statistics; if only walpost deletes outbox rows, nothing is missing: "walpost recover --confirm REASON". Set retention.only_walpost_deletes to answer this in advance', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:37.771514+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (10, 'orders_slot', '0/10A', '0/9000', 'slot_lost', 'deleted', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; 3 rows were deleted since the gap began: events may be missing; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:38.094846+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (7, 'orders_slot', '0/107', '0/9000', 'slot_lost', 'counter_reset', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; unproven up to WAL byte 36864, because PostgreSQL''s count of deleted rows was interrupted, as by a crash, a failover, a restore, an upgrade or a dropped table; if only walpost deletes outbox rows, nothing is missing: "walpost recover --confirm REASON". Set retention.only_walpost_deletes to answer this in advance', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:37.856142+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (12, 'orders_slot', '0/10C', '0/9000', 'slot_lost', 'deleted_before_reset', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; PostgreSQL''s count of deleted rows was interrupted, as by a crash, a failover, a restore, an upgrade or a dropped table, and rows were deleted from the outbox before: events may be missing; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:38.244964+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (11, 'orders_slot', '0/10B', '0/9000', 'slot_lost', 'deleted_after_published', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; rows were deleted after they were published: their events may be missing; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:38.175042+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (14, 'orders_slot', '0/10E', '0/9000', 'slot_lost', 'dropped_before_dump', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; a gap was open before public.old came from a dump, and walpost can no longer determine whether rows of that gap were deleted or dropped: they may be missing; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:38.391855+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (15, 'orders_slot', '0/10F', '0/9000', 'slot_lost', 'dropped_published', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; an earlier table public.old was dropped, and the events of its rows may be missing; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:38.477938+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (16, 'orders_slot', '0/110', '0/9000', 'slot_lost', 'dropped_unpublished', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; public.old was dropped: any event is missing that was written to it outside the publication, or to a later table of that name that was dropped too; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:38.612207+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (17, 'orders_slot', '0/111', '0/9000', 'slot_lost', 'from_dump', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; unproven up to WAL byte 36864, because PostgreSQL''s count of deleted rows was interrupted, as by a crash, a failover, a restore, an upgrade or a dropped table; if only walpost deletes outbox rows, nothing is missing: "walpost recover --confirm REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:38.720123+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (23, 'orders_slot', '0/117', '0/9000', 'slot_lost', 'partition_truncated', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; partitions were truncated, or rewritten, and rows may be missing: public.part; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:39.633698+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (18, 'orders_slot', '0/112', '0/9000', 'slot_lost', 'history_lost', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; walpost cannot determine how many rows were deleted, because the count was lost with walpost''s tables: events may be missing; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:38.92525+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (19, 'orders_slot', '0/113', '0/9000', 'slot_lost', 'long_transaction', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; unproven up to WAL byte 36864, because the session with PID 4711 is in a long transaction and has not reported its deletions yet; wait: the relay checks again when that transaction has ended. Or, if only walpost deletes outbox rows, nothing is missing: "walpost recover --confirm REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:39.053764+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (26, 'orders_slot', '0/11A', '0/9000', 'slot_lost', 'table_dropped', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; any event that was unpublished in public.outbox when it was dropped is missing; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:39.856782+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (20, 'orders_slot', '0/114', '0/9000', 'slot_lost', 'partition_detached', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; partitions were detached, and their rows were not backfilled; attach them again, with the bounds that they had: alter table public.outbox attach partition public.part for values ...; then "walpost recover". If all their rows were published: "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:39.242621+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (24, 'orders_slot', '0/118', '0/9000', 'slot_lost', 'partition_unknown', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; walpost cannot determine which partitions there were when the gap began, and a dropped one may have had rows; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:39.717894+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (21, 'orders_slot', '0/115', '0/9000', 'slot_lost', 'partition_dropped', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; partitions were dropped, and rows may be missing with them: public.part; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:39.373553+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (22, 'orders_slot', '0/116', '0/9000', 'slot_lost', 'partition_published', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; partitions were dropped, or rewritten, after their rows were published: these may be missing now; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:39.51009+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (25, 'orders_slot', '0/119', '0/9000', 'slot_lost', 'swapped_while_streaming', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; any event written to another table that had the name public.outbox for a while was not backfilled: public.old may have had that name; if that table was in the publication, its rows may have been streamed: check Kafka first, and leave those out; if there is such a table, publish its rows: insert into public.outbox overriding user value select * from THAT_TABLE; then "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:39.781073+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (27, 'orders_slot', '0/11B', '0/9000', 'slot_lost', 'table_namesake', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; public.outbox was created after the gap began, and public.old may have had its name before: it is published, has the columns of an outbox, and was not read; if its rows are unpublished, copy them: insert into public.outbox overriding user value select * from public.old; then "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:39.989195+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (28, 'orders_slot', '0/11C', '0/9000', 'slot_lost', 'table_swapped', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; any event written to another table that had the name public.outbox for a while was not backfilled; if there is such a table, publish its rows: insert into public.outbox overriding user value select * from THAT_TABLE; then "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:40.105726+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (29, 'orders_slot', '0/11D', '0/9000', 'slot_lost', 'table_younger', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; public.outbox was created after the gap began, and any event written to another table that had its name before may be missing; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:40.203558+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (30, 'orders_slot', '0/11E', '0/9000', 'slot_lost', 'topic_without_rows', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; no row belongs to invoices now, as after a change of the topic template: the events that Kafka has lost there are still missing; "walpost verify --settle 0s" names them, and the replay that publishes them to the current topics; after that, or if they are not wanted: "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:40.349901+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (31, 'orders_slot', '0/11F', '0/9000', 'slot_lost', 'truncated', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; the table may have been truncated, so events may be missing; compare Kafka with the application''s data, then close the gap with "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:40.41488+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (36, 'orders_slot', '0/124', '0/9000', 'slot_lost', 'rows_emptied', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; 3 rows have no payload, so these rows are left out; update these rows, then "walpost recover"; or, if Kafka has them or nobody needs them, "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:40.792175+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (32, 'orders_slot', '0/120', '0/9000', 'slot_lost', 'unconfigured', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; the relay does not read public.other, which was an outbox and may have rows written since the gap began: its configuration does not name it; add the table to the configuration (--table public.other), restart walpost, and run "walpost recover", which publishes all its rows that Kafka lacks (--plan shows them first); if all its rows were published, or they are not needed: "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:40.455974+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (33, 'orders_slot', '0/121', '0/9000', 'slot_lost', 'unconfigured_asked', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; the relay does not read public.other, which was an outbox and may have rows written since the gap began: its configuration does not name it, and checking its rows timed out or was denied; check whether the table has rows written since the gap began: select exists (select from public.other where (((age(xmin) - (select age(greatest(pg_snapshot_xmax(pg_current_snapshot()), own)::xid)::bigint + case when own is null then 1 else -1000000 end from pg_current_xact_id_if_assigned() own)) & 4294967295) + (select age(greatest(pg_snapshot_xmax(pg_current_snapshot()), own)::xid)::bigint + case when own is null then 1 else -1000000 end from pg_current_xact_id_if_assigned() own)) <= (select case when pg_snapshot_xmax(pg_current_snapshot())::text::bigint - ''300''::xid8::text::bigint between -100000000 and 4000000000 then (((age(''300''::xid8::xid)::bigint + 100000000) & 4294967295) - 100000000) else 4294967296 end)); if it has none, or all of these were published, or they are not needed: "walpost recover --give-up REASON"; if some are missing, name the table in the configuration (--table public.other), restart walpost, and run "walpost recover", which publishes all its rows that Kafka lacks (--plan shows them first)', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:40.52017+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (34, 'orders_slot', '0/122', '0/9000', 'slot_lost', 'unconfigured_moved', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; the relay does not read public.other, which was an outbox and may have rows written since the gap began: its configuration does not name it, and the relay with --slot b reads it now; if that relay has published all its rows written since the gap began, or they are not needed: "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:40.622947+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (37, 'orders_slot', '0/125', '0/9000', 'slot_lost', 'table_refused', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; public.outbox was not read: permission denied; grant usage; grant select; then "walpost recover"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:40.891173+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (35, 'orders_slot', '0/123', '0/9000', 'slot_lost', 'unconfigured_unchecked', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; the relay does not read public.other, which was an outbox and may have rows written since the gap began: its configuration does not name it, and checking its rows timed out or was denied; "walpost recover" checks all its rows, and new events wait meanwhile, for some minutes at most; the relay''s role needs SELECT on public.other. If all its rows were published, or they are not needed: "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:40.707158+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (68, 'kinds', '0/144', '0/9000', 'upgraded', 'd', '{}', '300', NULL, '{"771 public.a","772 public.\"b c\"","{\"deleted\":true}","{\"counted\":[7],\"rows\":8}","{\"table\":\"public.a\",\"column\":\"seq\",\"number\":8,\"says\":{\"n\":\"x\"}}"}', NULL, '', 0, 8, '1 2 3', true, '[]', false, '2027-01-09 09:05:44.833047+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (56, 'kinds', '0/138', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{asked}', '2027-01-09 09:05:43.030578+00', '', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:42.965402+00', '2027-01-09 09:05:43.042955+00', 'postgres', '5 events are published from the table, of 9 that it has; the gap is closed, and none of its events is missing: no deleted row');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (63, 'kinds', '0/13F', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{}', NULL, '', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:44.075236+00', '2027-01-09 09:05:44.198001+00', 'postgres', 'given up: 5 events are published from the table, of 9 that it has; by hand');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (57, 'kinds', '0/139', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{asked}', '2027-01-09 09:05:43.193472+00', '', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:43.064433+00', '2027-01-09 09:05:43.214079+00', 'postgres', '1 events are published from the table, of 2 that it has from 2026-01-02T03:04:05Z on (older rows were skipped by --from); the gap is closed: no deleted row');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (58, 'kinds', '0/13A', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{asked}', '2027-01-09 09:05:43.315713+00', '', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:43.235639+00', '2027-01-09 09:05:43.342836+00', 'postgres', '5 events are published from the table, of 9 that it has; the gap is closed on the declaration that only walpost deletes outbox rows (retention.only_walpost_deletes)');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (64, 'kinds', '0/140', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{}', NULL, '', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:44.250644+00', '2027-01-09 09:05:44.345131+00', 'postgres', 'left to slot next');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (59, 'kinds', '0/13B', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; unproven up to WAL byte 36864, because of a crash; confirm it', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:43.375205+00', '2027-01-09 09:05:43.522095+00', 'postgres', '5 events are published from the table, of 9 that it has; confirmed: nobody deletes; really');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (65, 'kinds', '0/141', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{}', NULL, '', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:44.422626+00', '2027-01-09 09:05:44.472951+00', 'postgres', 'filled by slot next');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (66, 'kinds', '0/142', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{}', NULL, '', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:44.481177+00', '2027-01-09 09:05:44.586264+00', 'postgres', 'it is of the database that this is a copy of');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (62, 'kinds', '0/13E', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; rows were deleted; "walpost recover --give-up REASON"', 0, NULL, '16384 00000001 1799485287.319265 never', false, NULL, false, '2027-01-09 09:05:43.877566+00', '2027-01-09 09:05:44.049317+00', 'postgres', 'given up: lost');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (48, 'kinds', '0/130', '0/9000', 'checkpoint_missing', 'd', '{}', '300', NULL, '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:42.249325+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (49, 'kinds', '0/131', '0/9000', 'rows_deleted', 'd', '{}', '300', NULL, '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:42.334798+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (50, 'kinds', '0/132', '0/9000', 'publication_changed', 'd', '{"7 public.a"}', '300', NULL, '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:42.496762+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (51, 'kinds', '0/133', '0/9000', 'publication_changed', 'd', '{"7 public.a"}', '300', NULL, '{only}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, '[]', false, '2027-01-09 09:05:42.630826+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (41, 'kinds', '0/129', '0/9000', 'another_cluster', 'd', '{}', '300', NULL, '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:41.590321+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (42, 'kinds', '0/12A', '0/9000', 'another_kafka', 'what was published until then is in the Kafka cluster a, and this one is b', '{}', '300', NULL, '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:41.816896+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (38, 'kinds', '0/126', '0/9000', 'slot_missing', 'slot "kinds" does not exist', '{}', '300', NULL, '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:41.172451+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (39, 'kinds', '0/127', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:41.326338+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (40, 'kinds', '0/128', '0/9000', 'slot_moved', 'd', '{}', '300', NULL, '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:41.508036+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (43, 'kinds', '0/12B', '0/9000', 'kafka_lost', 'd', '{}', '300', '[{"Topic": "t", "Number": 0, "Offset": 4}]', '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:41.906347+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (44, 'kinds', '0/12C', '0/9000', 'upgraded', 'd', '{}', '300', NULL, '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:41.995879+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (52, 'kinds', '0/134', '0/9000', 'publication_changed', 'd', '{"7 public.a"}', '300', NULL, '{only,new}', '2027-01-09 09:05:42.684007+00', '', 0, -1, '16384 00000001 1799485287.319265 never', true, '[]', false, '2027-01-09 09:05:42.684007+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (53, 'kinds', '0/135', '0/9000', 'publication_changed', 'd', '{"7 public.a","8 public.a_1"}', '300', NULL, '{only,partition,manual}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, '[]', false, '2027-01-09 09:05:42.741345+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (45, 'kinds', '0/12D', '0/9000', 'table_unknown', 'd', '{"9 public.u"}', '300', NULL, '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, '[]', false, '2027-01-09 09:05:42.057399+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (46, 'kinds', '0/12E', '0/9000', 'released', 'd', '{}', '300', NULL, '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:42.097895+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (47, 'kinds', '0/12F', '0/9000', 'old_primary', 'd', '{}', '300', NULL, '{}', NULL, '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:42.148081+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (54, 'kinds', '0/136', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{asked,wanted:all}', '2027-01-09 09:05:42.779453+00', '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:42.764747+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (55, 'kinds', '0/137', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{asked,wanted:2026-01-02T03:04:05.000006Z}', '2027-01-09 09:05:42.931686+00', '', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:42.795102+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (60, 'kinds', '0/13C', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; unproven up to WAL byte 36864, because of a crash; confirm it', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:43.545405+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (61, 'kinds', '0/13D', '0/9000', 'slot_lost', 'd', '{}', '300', NULL, '{asked}', NULL, 'the backfill failed: no privilege; grant it; then "walpost recover"', 0, -1, '16384 00000001 1799485287.319265 never', true, NULL, false, '2027-01-09 09:05:43.704188+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (67, 'kinds', '0/143', '0/9000', 'released', 'd', '{}', '300', NULL, '{"771 public.a","772 public.\"b c\"","{\"counted\":[7],\"rows\":7}","{\"table\":\"public.a\",\"column\":\"seq\",\"number\":7,\"says\":{\"n\":\"x\"}}"}', NULL, '', 0, 6, '1 2 3', true, '[]', false, '2027-01-09 09:05:44.741187+00', NULL, NULL, NULL);
INSERT INTO walpost.operator_log OVERRIDING SYSTEM VALUE VALUES (1, 'jipxnux6o2ad', '2027-01-09 09:05:43.341486+00', 'kinds', 'postgres', 'the relay from 127.0.0.1', 'walpost run (backfill)', '{}', 'gap closed on the declaration that only walpost deletes outbox rows (retention.only_walpost_deletes)', '{"close gap 58"}', NULL);
INSERT INTO walpost.operator_log OVERRIDING SYSTEM VALUE VALUES (2, 'jipxnux6o2ad', '2027-01-09 09:05:43.348081+00', 'kinds', 'postgres', 'the relay from 127.0.0.1', 'walpost run (backfill)', '{}', 'gap closed on the declaration that only walpost deletes outbox rows (retention.only_walpost_deletes)', '{"close gap 58"}', 'gaps [58]: 5 events are published from the table, of 9 that it has; the gap is closed on the declaration that only walpost deletes outbox rows (retention.only_walpost_deletes)');
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (1, NULL, 'kinds', 'behind', '0/100', 0, 'c51be893-a780-4e30-a3d0-45541f8d7d62', '', '', 'e0', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.880732+00', NULL, '2027-01-09 09:05:44.880732+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (2, NULL, 'kinds', 'refused', '0/100', 1, '2a6671a2-195f-4ec4-a7da-de8d2293984a', 'partition_unavailable', 'too few replicas (NOT_ENOUGH_REPLICAS); lower min.insync.replicas', 'e1', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.885484+00', NULL, '2027-01-09 09:05:44.885484+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (3, NULL, 'kinds', 'refused', '0/100', 2, 'c5107b39-ce4e-425c-a248-fd39d2182927', 'MESSAGE_TOO_LARGE', 'too large (MESSAGE_TOO_LARGE); raise it; retry; not tried: no leader (LEADER_NOT_AVAILABLE); start it', 'e2', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.887359+00', NULL, '2027-01-09 09:05:44.887359+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (4, NULL, 'kinds', 'topic', '0/100', 3, '4d474136-b8b3-44fe-a999-142dc76b0dab', 'UNKNOWN_TOPIC_OR_PARTITION', 'the topic cannot be made: policy; create it', 'e3', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.88942+00', NULL, '2027-01-09 09:05:44.88942+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (5, NULL, 'kinds', 'topic', '0/100', 4, '98d80f96-84bb-42c6-8532-1da1822305b9', 'UNKNOWN_TOPIC_OR_PARTITION', '; not tried: down', 'e4', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.890454+00', NULL, '2027-01-09 09:05:44.890454+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (6, NULL, 'kinds', 'refused', '0/100', 5, 'e6ac8acd-1162-4aae-851e-f2b74fe3fb0f', 'row_too_large', 'a relay ended while it published this event, perhaps for want of memory. Before that: 9 bytes', 'e5', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.89103+00', NULL, '2027-01-09 09:05:44.89103+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (7, NULL, 'kinds', 'discarded', '0/100', 6, 'ea2a7091-3fb9-4d1c-812b-205169533cad', 'INVALID_RECORD', 'no key', 'e6', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.891401+00', NULL, '2027-01-09 09:05:44.891401+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (8, NULL, 'kinds', 'refused', '0/100', 7, '1951c1df-69fb-4070-b6e0-d8ac93882908', 'RECORD_LIST_TOO_LARGE', 'why', 'e7', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.891562+00', NULL, '2027-01-09 09:05:44.891562+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (9, NULL, 'kinds', 'refused', '0/100', 8, '66b985ac-bd64-48ea-8588-eedf34ff1cea', 'REQUEST_TOO_LARGE', 'why', 'e8', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.892126+00', NULL, '2027-01-09 09:05:44.892126+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (10, NULL, 'kinds', 'refused', '0/100', 9, 'e3eab254-d99d-49f1-8827-8d74ba800337', 'INVALID_TIMESTAMP', 'why', 'e9', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.892298+00', NULL, '2027-01-09 09:05:44.892298+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (11, NULL, 'kinds', 'refused', '0/100', 10, '8215f33e-0af1-4c99-b3e1-01d3e01bbcf6', 'TOPIC_AUTHORIZATION_FAILED', 'why', 'e10', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.892396+00', NULL, '2027-01-09 09:05:44.892396+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (12, NULL, 'kinds', 'refused', '0/100', 11, '8841209c-532d-4f76-96e7-d944a6a62706', 'UNSUPPORTED_COMPRESSION_TYPE', 'why', 'e11', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.892493+00', NULL, '2027-01-09 09:05:44.892493+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (13, NULL, 'kinds', 'refused', '0/100', 12, 'a1c200dc-20b2-4b98-97b6-4e81e0887fef', 'no_such_partition', 'why', 'e12', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.892571+00', NULL, '2027-01-09 09:05:44.892571+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (14, NULL, 'kinds', 'refused', '0/100', 13, 'f923a1e8-39cd-4d9f-b436-b14979d8a752', 'records_lost', 'why', 'e13', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.892737+00', NULL, '2027-01-09 09:05:44.892737+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (15, NULL, 'kinds', 'refused', '0/100', 14, 'e174b840-5286-4600-a32f-2f4a8f58968a', 'partitioner_undecided', 'why', 'e14', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.893394+00', NULL, '2027-01-09 09:05:44.893394+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (16, NULL, 'kinds', 'refused', '0/100', 15, 'c7f8a97c-eaec-488e-87b3-7954929052a9', 'not_mappable', 'why', 'e15', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.893572+00', NULL, '2027-01-09 09:05:44.893572+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (17, NULL, 'kinds', 'refused', '0/100', 16, 'c3758c65-b8b6-4a6b-9ff3-93a172aec7e6', 'schema_refused', 'why', 'e16', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.893664+00', NULL, '2027-01-09 09:05:44.893664+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (18, NULL, 'kinds', 'refused', '0/100', 17, 'c554d38d-3b4d-40d2-b738-3d93874061e8', 'table_unfit', 'why', 'e17', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.893752+00', NULL, '2027-01-09 09:05:44.893752+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (19, NULL, 'kinds', 'refused', '0/100', 18, '240cd8a3-35a5-492b-9b16-ca15233a47cc', 'row_missing', 'why', 'e18', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.893807+00', NULL, '2027-01-09 09:05:44.893807+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (20, NULL, 'kinds', 'refused', '0/100', 19, 'e27dcbdc-36f8-475c-ba62-177ade62e3f6', 'newer_in_kafka', 'why', 'e19', 'public.a', 't', -1, '\x6b', '\x76', false, '[]', '2027-01-09 09:05:44.89386+00', NULL, '2027-01-09 09:05:44.89386+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
SELECT pg_catalog.setval('walpost.gap_id_seq', 68, true);
SELECT pg_catalog.setval('walpost.operator_log_id_seq', 2, true);
SELECT pg_catalog.setval('walpost.quarantine_id_seq', 20, true);
ALTER TABLE ONLY walpost.checkpoint_offset
    ADD CONSTRAINT checkpoint_offset_pkey PRIMARY KEY (slot, topic, partition);
ALTER TABLE ONLY walpost.checkpoint
    ADD CONSTRAINT checkpoint_pkey PRIMARY KEY (slot);
ALTER TABLE ONLY walpost.cleaned
    ADD CONSTRAINT cleaned_pkey PRIMARY KEY (source_table, slice);
ALTER TABLE ONLY walpost.gap
    ADD CONSTRAINT gap_pkey PRIMARY KEY (id);
ALTER TABLE ONLY walpost.hold
    ADD CONSTRAINT hold_pkey PRIMARY KEY (id);
ALTER TABLE ONLY walpost.kafka_only
    ADD CONSTRAINT kafka_only_pkey PRIMARY KEY (slot, topic, partition, log_offset);
ALTER TABLE ONLY walpost.maintenance
    ADD CONSTRAINT maintenance_pkey PRIMARY KEY (slot);
ALTER TABLE ONLY walpost.operator_log
    ADD CONSTRAINT operator_log_pkey PRIMARY KEY (id);
ALTER TABLE ONLY walpost.quarantine_part
    ADD CONSTRAINT quarantine_part_pkey PRIMARY KEY (slot, commit_lsn, ordinal, number);
ALTER TABLE ONLY walpost.quarantine
    ADD CONSTRAINT quarantine_pkey PRIMARY KEY (id);
ALTER TABLE ONLY walpost.quarantine
    ADD CONSTRAINT quarantine_slot_commit_lsn_ordinal_digest_key UNIQUE (slot, commit_lsn, ordinal, digest);
ALTER TABLE ONLY walpost.readers
    ADD CONSTRAINT readers_pkey PRIMARY KEY (slot);
ALTER TABLE ONLY walpost.replay
    ADD CONSTRAINT replay_pkey PRIMARY KEY (run);
CREATE INDEX quarantine_due ON walpost.quarantine USING btree (slot, retry_at) WHERE (retry_at IS NOT NULL);
CREATE INDEX quarantine_keys ON walpost.quarantine USING btree (slot, topic, COALESCE(sha256(key), '\x'::bytea), id) WHERE (state = ANY (ARRAY['refused'::text, 'behind'::text]));
CREATE INDEX quarantine_topics ON walpost.quarantine USING btree (slot, topic, id) WHERE (state = 'topic'::text);
CREATE TRIGGER keep_deleted BEFORE DELETE ON walpost.quarantine FOR EACH ROW WHEN (((old.state = ANY (ARRAY['refused'::text, 'behind'::text, 'topic'::text])) AND (current_setting('application_name'::text) !~~ 'walpost/%'::text))) EXECUTE FUNCTION walpost.keep_unpublished();
CREATE TRIGGER keep_truncated BEFORE TRUNCATE ON walpost.quarantine FOR EACH STATEMENT EXECUTE FUNCTION walpost.keep_unpublished();
CREATE TRIGGER sign_operation BEFORE INSERT ON walpost.operator_log FOR EACH ROW EXECUTE FUNCTION walpost.sign_operation();
