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
    topic text[] DEFAULT '{}'::text[] NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE walpost.checkpoint IS 'walpost schema version 2';
CREATE TABLE walpost.checkpoint_offset (
    slot text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    log_offset bigint NOT NULL,
    older_offset bigint,
    newer_offset bigint,
    first_offset bigint,
    topic_id text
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
INSERT INTO walpost.checkpoint VALUES ('orders_slot', '7000000000000000001', 1, '0/0', '', '2027-01-02 01:54:42.945932+00', 'instance-1', 1, '{}', NULL, '', '{}', NULL, NULL, NULL, NULL, NULL, 'none', '{}', NULL, 1, '', '', '', NULL, NULL, NULL, '', '{}', NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '{}', '{}');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (8, 'orders_slot', '0/107', '0/9000', 'slot_lost', 'deleted_before_reset', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; PostgreSQL''s count of deleted rows was interrupted, as by a crash, a failover, a restore or a dropped table, and rows were deleted from the outbox before: events may be missing; nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.393188+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (1, 'orders_slot', '0/100', '0/9000', 'slot_lost', 'counter_delayed', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; unproven up to WAL byte 36864, because PostgreSQL 14 does not count deleted rows reliably; if only walpost deletes outbox rows, nothing is missing: "walpost recover --confirm REASON". Set retention.only_walpost_deletes to answer this in advance', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:42.983602+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (2, 'orders_slot', '0/101', '0/9000', 'slot_lost', 'counter_off', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; unproven up to WAL byte 36864, because track_counts is off for the server, this database or a role, or the server refuses to show its statistics; if only walpost deletes outbox rows, nothing is missing: "walpost recover --confirm REASON". Set retention.only_walpost_deletes to answer this in advance', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.049297+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (3, 'orders_slot', '0/102', '0/9000', 'slot_lost', 'counter_reset', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; unproven up to WAL byte 36864, because PostgreSQL''s count of deleted rows was interrupted, as by a crash, a failover, a restore or a dropped table; if only walpost deletes outbox rows, nothing is missing: "walpost recover --confirm REASON". Set retention.only_walpost_deletes to answer this in advance', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.10428+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (9, 'orders_slot', '0/108', '0/9000', 'slot_lost', 'deleted_from_time', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has from 2026-03-04T05:06:07Z on (older rows are left out, as --from has said); 3 rows were deleted since the gap began: events may be missing; nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.452113+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (4, 'orders_slot', '0/103', '0/9000', 'slot_lost', 'counter_reset_from_time', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has from 2026-03-04T05:06:07Z on (older rows are left out, as --from has said); unproven up to WAL byte 36864, because PostgreSQL''s count of deleted rows was interrupted, as by a crash, a failover, a restore or a dropped table; if only walpost deletes outbox rows, nothing is missing: "walpost recover --confirm REASON". Set retention.only_walpost_deletes to answer this in advance', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.15724+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (5, 'orders_slot', '0/104', '0/9000', 'slot_lost', 'declaration_void', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; 3 rows were deleted since the gap began, which voids retention.only_walpost_deletes: events may be missing; nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.206328+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (6, 'orders_slot', '0/105', '0/9000', 'slot_lost', 'deleted', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; 3 rows were deleted since the gap began: events may be missing; nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.26385+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (10, 'orders_slot', '0/109', '0/9000', 'slot_lost', 'dropped_before_backfill', '{}', '300', NULL, '{asked}', NULL, 'public.old was dropped before its backfill, so its events may be missing; if they are needed, have the application write them again; then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.515256+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (7, 'orders_slot', '0/106', '0/9000', 'slot_lost', 'deleted_after_published', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; rows were deleted after they were published: their events may be missing; nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.333818+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (12, 'orders_slot', '0/10B', '0/9000', 'slot_lost', 'dropped_published', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; an earlier table public.old was dropped, and the events of its rows may be missing; nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.633253+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (11, 'orders_slot', '0/10A', '0/9000', 'slot_lost', 'dropped_before_dump', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; a gap was open before public.old came from a dump, and nothing tells any more whether rows of that gap were deleted or dropped: they may be missing; nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.579492+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (13, 'orders_slot', '0/10C', '0/9000', 'slot_lost', 'dropped_unpublished', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; public.old was dropped: if it had left the publication before, what was written to it in between is missing; nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.7087+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (14, 'orders_slot', '0/10D', '0/9000', 'slot_lost', 'from_dump', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; unproven up to WAL byte 36864, because PostgreSQL''s count of deleted rows was interrupted, as by a crash, a failover, a restore or a dropped table; if only walpost deletes outbox rows, nothing is missing: "walpost recover --confirm REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.742142+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (15, 'orders_slot', '0/10E', '0/9000', 'slot_lost', 'history_lost', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; nothing tells how many rows were deleted, because that was in walpost''s tables, too: they may be missing; nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.788263+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (16, 'orders_slot', '0/10F', '0/9000', 'slot_lost', 'last_rows_unknown', '{}', '300', NULL, '{asked}', NULL, 'nothing tells which rows of public.outbox were published last before the table was dumped or rewritten, and topic orders may have deleted their records by retention; "walpost recover --plan" counts what Kafka lacks; "walpost recover --from TIME" publishes what of it was written since, and "--from all" all of it; if "walpost drain" succeeded before, and nothing was written since: "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.889181+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (17, 'orders_slot', '0/110', '0/9000', 'slot_lost', 'long_transaction', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; unproven up to WAL byte 36864, because the session with PID 4711 is in a long transaction and has not reported its deletions yet; wait: the relay checks again when that transaction has ended. Or, if only walpost deletes outbox rows, nothing is missing: "walpost recover --confirm REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.956726+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (18, 'orders_slot', '0/111', '0/9000', 'slot_lost', 'partition_detached', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; partitions were detached, and their rows are not among them; attach them again, with the bounds that they had: alter table public.outbox attach partition public.part for values ...; then "walpost recover". If all their rows were published: "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:43.97366+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (19, 'orders_slot', '0/112', '0/9000', 'slot_lost', 'partition_dropped', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; partitions were dropped, and rows may be missing with them: public.part; nothing tells whether all their rows were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.004576+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (20, 'orders_slot', '0/113', '0/9000', 'slot_lost', 'partition_published', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; partitions were dropped, or written anew, after their rows were published: these may be missing now; nothing tells whether all their rows were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.034918+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (21, 'orders_slot', '0/114', '0/9000', 'slot_lost', 'partition_truncated', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; partitions were truncated, or written anew, and rows may be missing: public.part; nothing tells whether all their rows were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.065167+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (22, 'orders_slot', '0/115', '0/9000', 'slot_lost', 'partition_unknown', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; nothing tells which partitions there were when the gap began, and one that is gone may have had rows; nothing tells whether all their rows were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.090342+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (23, 'orders_slot', '0/116', '0/9000', 'slot_lost', 'rows_emptied', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; 3 rows have no payload; these rows are left out; update these rows, then "walpost recover"; or, if Kafka has them or nobody needs them, "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.12389+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (24, 'orders_slot', '0/117', '0/9000', 'slot_lost', 'rows_unknown', '{}', '300', NULL, '{asked}', NULL, 'nothing tells which rows of public.outbox were published before: the table was written anew, or came from a dump; and Kafka does not have all records any more, such as the first 70 of orders/0; "walpost recover --plan" counts what Kafka lacks; "walpost recover --from TIME" publishes what of it was written since, and "--from all" all of it', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.177084+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (25, 'orders_slot', '0/118', '0/9000', 'slot_lost', 'search_incomplete', '{}', '300', NULL, '{asked}', NULL, 'nothing was sent from public.outbox, because its rows may have been published before, and topic orders may have deleted their records; "walpost recover --from all" publishes the rows that it does not find in Kafka; --from TIME leaves out older ones', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.233368+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (26, 'orders_slot', '0/119', '0/9000', 'slot_lost', 'swapped_while_streaming', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; what was written to another table that had the name public.outbox for a while is not among them: public.old may have had that name; if that table was in the publication, the stream may have brought its rows: look in Kafka first, and leave those out; if there is such a table, publish its rows: insert into public.outbox overriding user value select * from THAT_TABLE; then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.301654+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (27, 'orders_slot', '0/11A', '0/9000', 'slot_lost', 'table_dropped', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; what waited in public.outbox when it was dropped is missing; nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.366021+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (28, 'orders_slot', '0/11B', '0/9000', 'slot_lost', 'table_namesake', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; public.outbox is younger than the gap, and public.old may have had its name before: it is published, has the columns of an outbox, and was not read; if nobody has published its rows, do it: insert into public.outbox overriding user value select * from public.old; then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.422947+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (29, 'orders_slot', '0/11C', '0/9000', 'slot_lost', 'table_refused', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; public.outbox was not read: permission denied; grant usage; grant select; then "walpost recover"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.510758+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (30, 'orders_slot', '0/11D', '0/9000', 'slot_lost', 'table_swapped', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; what was written to another table that had the name public.outbox for a while is not among them; if there is such a table, publish its rows: insert into public.outbox overriding user value select * from THAT_TABLE; then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.605304+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (31, 'orders_slot', '0/11E', '0/9000', 'slot_lost', 'table_younger', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; public.outbox is younger than the gap, and what was written to another table that had its name before may be missing; nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.670848+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (36, 'orders_slot', '0/123', '0/9000', 'slot_lost', 'unconfigured_moved', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; the relay does not read public.other, which was an outbox and may have rows from since the gap began: its configuration does not name it; the relay with --slot b reads it now; if that relay has published all its rows from since the gap began, or nobody wants them: "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:45.077294+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (32, 'orders_slot', '0/11F', '0/9000', 'slot_lost', 'topic_without_rows', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; no row belongs to invoices now, as after a change of the topic template: the events that Kafka has lost there are still missing; "walpost verify --settle 0s" names them, and the replay that publishes them to the topics of now; after that, or if they are not wanted: "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.74556+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (33, 'orders_slot', '0/120', '0/9000', 'slot_lost', 'truncated', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; what was deleted from it may be missing; nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.801232+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (34, 'orders_slot', '0/121', '0/9000', 'slot_lost', 'unconfigured', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; the relay does not read public.other, which was an outbox and may have rows from since the gap began: its configuration does not name it; name it there (--table public.other), restart walpost, and call "walpost recover", which publishes all its rows that Kafka lacks (--plan shows them first); if all its rows were published, or nobody wants them: "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.880716+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (37, 'orders_slot', '0/124', '0/9000', 'slot_lost', 'unconfigured_unchecked', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; the relay does not read public.other, which was an outbox and may have rows from since the gap began: its configuration does not name it; the relay could not look at its rows in time, or has no right to; "walpost recover" looks at all of them, and new events wait meanwhile, for some minutes at most; the relay''s role needs the right to read public.other. If all its rows were published, or nobody wants them: "walpost recover --give-up REASON"', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:45.182085+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (35, 'orders_slot', '0/122', '0/9000', 'slot_lost', 'unconfigured_asked', '{}', '300', NULL, '{asked}', NULL, '5 events are published from the table, of 9 that it has; the relay does not read public.other, which was an outbox and may have rows from since the gap began: its configuration does not name it; the relay could not look at its rows in time, or has no right to; look yourself whether it has rows from since the gap began, which stops no events: select exists (select from public.other where (((age(xmin) - (select age(greatest(pg_snapshot_xmax(pg_current_snapshot()), own)::xid)::bigint + case when own is null then 1 else -1000000 end from pg_current_xact_id_if_assigned() own)) & 4294967295) + (select age(greatest(pg_snapshot_xmax(pg_current_snapshot()), own)::xid)::bigint + case when own is null then 1 else -1000000 end from pg_current_xact_id_if_assigned() own)) <= (select case when pg_snapshot_xmax(pg_current_snapshot())::text::bigint - ''300''::xid8::text::bigint between -100000000 and 4000000000 then (((age(''300''::xid8::xid)::bigint + 100000000) & 4294967295) - 100000000) else 4294967296 end)); if it has none, or all of these were published, or nobody wants them: "walpost recover --give-up REASON"; if some are missing, name the table in the configuration (--table public.other), restart walpost, and call "walpost recover", which publishes all its rows that Kafka lacks (--plan shows them first)', 0, NULL, '17380 00000001 1798827086.047584 never', false, NULL, false, '2027-01-02 01:54:44.983013+00', NULL, NULL, NULL);
SELECT pg_catalog.setval('walpost.gap_id_seq', 37, true);
SELECT pg_catalog.setval('walpost.operator_log_id_seq', 1, false);
SELECT pg_catalog.setval('walpost.quarantine_id_seq', 1, false);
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
