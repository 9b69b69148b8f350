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
CREATE FUNCTION walpost.append_only() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  raise exception '%.% is append-only: % is refused', tg_table_schema, tg_table_name, lower(tg_op)
    using errcode = 'restrict_violation', hint = 'An event is a fact: write another one.';
end $$;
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
CREATE TABLE walpost.aggregate_versions (
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    version bigint NOT NULL
)
WITH (fillfactor='70');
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
    snapshot_progress jsonb
)
WITH (fillfactor='50');
COMMENT ON TABLE walpost.checkpoint IS 'walpost schema version 3';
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
CREATE TABLE walpost.outbox_schema (
    object text NOT NULL,
    version integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL,
    applied_by text DEFAULT SESSION_USER NOT NULL
);
CREATE TABLE walpost.poll_cursor (
    source text NOT NULL,
    outbox text NOT NULL,
    system_identifier text NOT NULL,
    database_oid oid NOT NULL,
    done_snapshot pg_snapshot NOT NULL,
    done_at timestamp with time zone DEFAULT now() NOT NULL,
    "position" bigint DEFAULT 1 NOT NULL,
    window_end pg_snapshot[] DEFAULT '{}'::pg_snapshot[] NOT NULL,
    window_at timestamp with time zone[] DEFAULT '{}'::timestamp with time zone[] NOT NULL,
    window_seq bigint[] DEFAULT '{}'::bigint[] NOT NULL,
    window_position bigint[] DEFAULT '{}'::bigint[] NOT NULL,
    owner text DEFAULT ''::text NOT NULL,
    epoch bigint DEFAULT 0 NOT NULL,
    lease_until timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL,
    mark_column text DEFAULT ''::text NOT NULL,
    marks bigint[] DEFAULT '{}'::bigint[] NOT NULL
)
WITH (fillfactor='50');
CREATE TABLE walpost.poll_worker (
    source text NOT NULL,
    instance text NOT NULL,
    since timestamp with time zone DEFAULT now() NOT NULL,
    seen_at timestamp with time zone DEFAULT now() NOT NULL,
    host text DEFAULT ''::text NOT NULL,
    topic text DEFAULT ''::text NOT NULL,
    excluded boolean DEFAULT false NOT NULL,
    troubles text DEFAULT ''::text NOT NULL
)
WITH (fillfactor='50');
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
INSERT INTO walpost.aggregate_versions VALUES ('order', 'order-1', 7);
INSERT INTO walpost.checkpoint VALUES ('orders_slot', '7000000000000000001', 1, '0/9000', 'cluster-a', '2027-01-04 14:09:20.625835+00', 'instance-1', 1, '{1000/3,1001/0}', '2027-01-04 14:09:20.664442+00', '{"Name":"orders","OID":16423,"Tables":[{"Schema":"public","Name":"orders_outbox","OID":1259},{"Schema":"Old Tenant","Name":"outbox","OID":4000000001}]}', '{"1259 public.orders_outbox","4000000001 \"Old Tenant\".outbox"}', NULL, '786', '0/1940650', '787', '2027-01-04 14:09:20.665893+00', 'delivered', '{"450 public.orders_outbox","{\"table\":\"public.orders_outbox\",\"column\":\"seq\",\"number\":30,\"says\":{\"event_id\":\"e30\"}}"}', 2097152, 1, '', '', 'the database may be a clone', '0/8800', '{"To": 38912, "From": 36864, "parts": [{"OID": 4000000002, "File": 4000000003, "Name": "orders_2025", "Parent": "orders_outbox"}], "recent": ["450 public.orders_outbox", "{\"table\":\"public.orders_outbox\",\"column\":\"seq\",\"number\":30,\"says\":{\"event_id\":\"e30\"}}"], "NotedAt": "2025-03-04T05:06:07.890123Z", "Offsets": [{"Topic": "orders", "Number": 0, "Offset": 6}], "deleted": 12, "counted_in": "16384 00000001 1741064767.890123 never", "PublishedBefore": "400"}', '837', 'postgres', '{"transaction coordinator","group coordinator",leader,"topic invoices"}', 12, '16384 00000001 1741064767.890123 never', true, '[{"OID": 4000000002, "File": 4000000003, "Name": "orders_2025", "Parent": "orders_outbox"}]', false, '{10}', '{"shop.<aggregate_type> with topics.map #6afbb23f",<aggregate_type>,2027-01-04T14:09:20Z}', NULL);
INSERT INTO walpost.checkpoint_offset VALUES ('orders_slot', 'orders', 0, 7, 7, 7, 7, 'cluster-a _viIBf1FRleIyj0UJGDOdA');
INSERT INTO walpost.checkpoint_offset VALUES ('orders_slot', 'orders', 1, 549755813888, 549755813888, 549755813888, 549755813888, 'cluster-a _viIBf1FRleIyj0UJGDOdA');
INSERT INTO walpost.cleaned VALUES ('public.orders_outbox', '2025-03-04 05:00:00+00', 10, -4611686018427387904, 4611686018427387904, 8, '2025-03-04 05:06:07.890123+00', '2025-03-04 05:07:07.890123+00', '2027-01-04 14:09:20.96995+00', '{}');
INSERT INTO walpost.cleaned VALUES ('public.orders_outbox', '-infinity', 1, 2, 3, 0, '2025-03-04 05:06:07.890123+00', '2025-03-04 05:06:07.890123+00', '2027-01-04 14:09:20.96995+00', '{1247}');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (1, 'orders_slot', '0/100', '0/200', 'slot_lost', 'the server invalidated the slot', '{"1259 public.orders_outbox","4000000001 \"Old Tenant\".outbox"}', '300', '[{"Topic": "orders", "Number": 0, "Offset": 7}, {"Topic": "orders", "Number": 1, "Offset": 1099511627776}]', '{"450 public.orders_outbox","{\"table\":\"public.orders_outbox\",\"column\":\"seq\",\"number\":30,\"says\":{\"event_id\":\"e30\"}}",asked}', '2027-01-04 14:09:20.711827+00', '', 0, 12, '16384 00000001 1741064767.890123 never', true, '[{"OID": 4000000002, "File": 4000000003, "Name": "orders_2025", "Parent": "orders_outbox"}]', false, '2027-01-04 14:09:20.6899+00', '2027-01-04 14:09:20.716496+00', 'postgres', '5 events are published from the table, of 9 that it has; closed on the declaration that only walpost deletes outbox rows (retention.only_walpost_deletes)');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (2, 'orders_slot', '0/300', '0/400', 'old_primary', 'the old primary has more WAL', '{"1259 public.orders_outbox","4000000001 \"Old Tenant\".outbox"}', NULL, '[{"Topic": "orders", "Number": 0, "Offset": 7}, {"Topic": "orders", "Number": 1, "Offset": 1099511627776}]', '{"450 public.orders_outbox","{\"table\":\"public.orders_outbox\",\"column\":\"seq\",\"number\":30,\"says\":{\"event_id\":\"e30\"}}"}', NULL, '', 0, 12, '16384 00000001 1741064767.890123 never', true, '[{"OID": 4000000002, "File": 4000000003, "Name": "orders_2025", "Parent": "orders_outbox"}]', false, '2027-01-04 14:09:20.72212+00', '2027-01-04 14:09:20.73126+00', 'postgres', 'given up: it''s test data; 100%');
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (6, 'orders_slot', '0/A00', '0/B00', 'another_kafka', 'what was published until then is in the Kafka cluster cluster-0, and this one is cluster-a', '{"00 public.dumped","1259 public.orders_outbox","4000000001 \"Old Tenant\".outbox"}', NULL, '[{"Topic": "orders", "Number": 0, "Offset": 7}, {"Topic": "orders", "Number": 1, "Offset": 549755813888}]', '{"450 public.orders_outbox","{\"table\":\"public.orders_outbox\",\"column\":\"seq\",\"number\":30,\"says\":{\"event_id\":\"e30\"}}"}', NULL, '', 0, 12, '16384 00000001 1741064767.890123 never', true, '[{"OID": 4000000002, "File": 4000000003, "Name": "orders_2025", "Parent": "orders_outbox"}]', false, '2027-01-04 14:09:20.81866+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (5, 'orders_slot', '0/800', '0/900', 'publication_changed', 'a table joined late', '{"1259 public.orders_outbox"}', NULL, '[{"Topic": "orders", "Number": 0, "Offset": 7}, {"Topic": "orders", "Number": 1, "Offset": 549755813888}]', '{"450 public.orders_outbox","{\"table\":\"public.orders_outbox\",\"column\":\"seq\",\"number\":30,\"says\":{\"event_id\":\"e30\"}}",only,new}', '2027-01-04 14:09:20.786769+00', '', 1234, 12, '16384 00000001 1741064767.890123 never', true, '[]', false, '2027-01-04 14:09:20.786769+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (3, 'orders_slot', '0/500', '0/600', 'kafka_lost', 'orders/1 was truncated', '{"1259 public.orders_outbox","4000000001 \"Old Tenant\".outbox"}', NULL, '[{"Topic": "orders", "Number": 1, "Offset": 549755813888}]', '{"450 public.orders_outbox","{\"table\":\"public.orders_outbox\",\"column\":\"seq\",\"number\":30,\"says\":{\"event_id\":\"e30\"}}",asked,wanted:all}', NULL, '2 events are published from the table, of 3 that it has; run "walpost recover --give-up REASON"', 0, 12, '16384 00000001 1741064767.890123 never', true, '[{"OID": 4000000002, "File": 4000000003, "Name": "orders_2025", "Parent": "orders_outbox"}]', false, '2027-01-04 14:09:20.739848+00', NULL, NULL, NULL);
INSERT INTO walpost.gap OVERRIDING SYSTEM VALUE VALUES (4, 'orders_slot', '0/700', NULL, 'slot_missing', 'the slot was dropped', '{"0 public.orders_outbox","1259 public.orders_outbox","4000000001 \"Old Tenant\".outbox"}', '350', '[{"Topic": "orders", "Number": 0, "Offset": 5}]', '{"450 public.orders_outbox","{\"table\":\"public.orders_outbox\",\"column\":\"seq\",\"number\":30,\"says\":{\"event_id\":\"e30\"}}",asked,wanted:2025-03-04T05:06:07.890123Z}', '2027-01-04 14:09:20.777932+00', '', 1234, 12, '16384 00000001 1741064767.890123 never', true, '[{"OID": 4000000002, "File": 4000000003, "Name": "orders_2025", "Parent": "orders_outbox"}]', false, '2027-01-04 14:09:20.761006+00', NULL, NULL, NULL);
INSERT INTO walpost.hold VALUES (1, 'acme', NULL, NULL, NULL, 'an audit', 'ann', '2027-01-04 14:09:20.970917+00');
INSERT INTO walpost.hold VALUES (2, NULL, 'order', 'order-1', '2225-03-04 05:06:07.890123+00', 'a dispute', 'bob', '2027-01-04 14:09:20.975626+00');
INSERT INTO walpost.kafka_only VALUES ('orders_slot', 'orders', 1, 40, 1, 'e40', 'order-40', '2025-03-04 05:06:07.890123+00', false, '2027-01-04 14:09:20.969129+00', NULL, NULL, NULL, 3);
INSERT INTO walpost.kafka_only VALUES ('orders_slot', 'orders', 1, 41, 9, '', '', '2025-03-04 05:06:07.890123+00', true, '2027-01-04 14:09:20.969129+00', NULL, NULL, NULL, 0);
INSERT INTO walpost.maintenance VALUES ('orders_slot', '2027-01-04 14:09:20.966722+00', '2227-01-04 14:09:20.966722+00', 'a new broker', 'ann');
INSERT INTO walpost.operator_log OVERRIDING SYSTEM VALUE VALUES (1, 'qqi7jcswywz4', '2027-01-04 14:09:20.715509+00', 'orders_slot', 'postgres', 'the relay from 127.0.0.1', 'walpost run (backfill)', '{}', 'gap closed on the declaration that only walpost deletes outbox rows (retention.only_walpost_deletes)', '{"close gap 1"}', NULL);
INSERT INTO walpost.operator_log OVERRIDING SYSTEM VALUE VALUES (2, 'qqi7jcswywz4', '2027-01-04 14:09:20.717459+00', 'orders_slot', 'postgres', 'the relay from 127.0.0.1', 'walpost run (backfill)', '{}', 'gap closed on the declaration that only walpost deletes outbox rows (retention.only_walpost_deletes)', '{"close gap 1"}', 'gaps [1]: 5 events are published from the table, of 9 that it has; closed on the declaration that only walpost deletes outbox rows (retention.only_walpost_deletes)');
INSERT INTO walpost.operator_log OVERRIDING SYSTEM VALUE VALUES (3, 'instance-1', '2027-01-04 14:09:20.963748+00', 'orders_slot', 'postgres', 'instance instance-1 from 127.0.0.1', 'walpost run', '{partitioner,murmur2}', '', '{"the partitioner was crc32"}', 'routing changed');
INSERT INTO walpost.operator_log OVERRIDING SYSTEM VALUE VALUES (4, 'run-1', '2027-01-04 14:09:20.966031+00', 'orders_slot', 'postgres', 'ann@host from 127.0.0.1', 'walpost recover', '{--gap,2}', 'test data', '{"give up gap 2"}', NULL);
INSERT INTO walpost.operator_log OVERRIDING SYSTEM VALUE VALUES (5, 'run-1', '2027-01-04 14:09:20.966316+00', 'orders_slot', 'postgres', 'ann@host from 127.0.0.1', 'walpost recover', '{--gap,2}', 'test data', '{"give up gap 2"}', 'done');
INSERT INTO walpost.outbox_schema VALUES ('walpost.append_only', 1, '2027-01-04 14:09:20.453089+00', 'postgres');
INSERT INTO walpost.outbox_schema VALUES ('public.outbox_events', 1, '2027-01-04 14:09:20.453089+00', 'postgres');
INSERT INTO walpost.outbox_schema VALUES ('walpost.aggregate_versions', 1, '2027-01-04 14:09:20.453089+00', 'postgres');
INSERT INTO walpost.outbox_schema VALUES ('public.processed_events', 12, '2027-01-04 14:09:20.453089+00', 'postgres');
INSERT INTO walpost.poll_cursor VALUES ('poll.orders', 'public.orders_outbox', '7000000000000000001', 16384, '400:403:401', '2027-01-04 14:09:20.981822+00', 81, '{410:410:}', '{"2027-01-04 14:09:20.981822+00"}', '{30}', '{81}', 'instance-1', 4, '-infinity', '', '{}');
INSERT INTO walpost.poll_worker VALUES ('poll.invoices.1of2', 'instance-1', '2027-01-04 14:09:20.982186+00', '2027-01-04 14:09:20.982186+00', 'relay-0', '<aggregate_type>', false, '{"poll.invoices.2of2":{"reason":"kafka_unreachable","detail":"no broker answers","hint":"check the brokers"}}');
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (1, NULL, 'orders_slot', 'refused', '0/1001', 1, 'd1000000-0000-0000-0000-000000000001', 'MESSAGE_TOO_LARGE', 'the record is too large; raise max.message.bytes', 'e1', 'public.orders_outbox', 'orders', 1, '\x6f726465722d31', '\x00ff275c', false, '[{"name": "text", "base64": "Z3LDtsOfZXIgIjwi"}, {"name": "bytes", "base64": "AP8="}, {"name": "empty", "text": ""}, {"name": "null"}, {"name": "text", "text": "again"}]', '2025-03-04 05:06:07.890123+00', '2025-03-04 05:06:07.890123+00', '2027-01-04 14:09:20.846402+00', 1, '2225-03-04 05:06:07.890123+00', NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (2, NULL, 'orders_slot', 'behind', '0/1002', 2, 'd1000000-0000-0000-0000-000000000002', '', '', 'e2', 'public.orders_outbox', 'orders', 1, '\x6f726465722d31', '\x7b226e223a20327d', false, '[{"name": "id", "text": "e2"}]', '2025-03-04 05:06:07.890123+00', '2025-03-04 05:06:07.890124+00', '2027-01-04 14:09:20.846402+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (3, NULL, 'orders_slot', 'topic', '0/1003', 3, 'd1000000-0000-0000-0000-000000000003', 'UNKNOWN_TOPIC_OR_PARTITION', 'the record is too large; raise max.message.bytes', 'e3', 'public.orders_outbox', 'invoices', 1, NULL, NULL, false, '[{"name": "id", "text": "e3"}]', '2025-03-04 05:06:07.890123+00', '2025-03-04 05:06:07.890123+00', '2027-01-04 14:09:20.846402+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (4, NULL, 'orders_slot', 'refused', '0/1004', 4, 'd1000000-0000-0000-0000-000000000004', 'row_too_large', 'the record is too large; raise max.message.bytes', 'e4', 'public.orders_outbox', '', 1, '\x6f726465722d34', '\x7b226e223a20347d', true, '[]', '2025-03-04 05:06:07.890123+00', '2025-03-04 05:06:07.890123+00', '2027-01-04 14:09:20.846402+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (10, NULL, 'orders_slot', 'refused', '0/100A', 10, 'd1000000-0000-0000-0000-00000000000a', 'MESSAGE_TOO_LARGE', 'the record is too large; raise max.message.bytes', 'e10', 'public.orders_outbox', 'orders', 1, '\x6f726465722d3130', '\x7b226e223a2031307d', false, '[{"name": "id", "text": "e10"}]', '2025-03-04 05:06:07.890123+00', '2025-03-04 05:06:07.890123+00', '2027-01-04 14:09:20.846402+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (11, NULL, 'orders_slot', 'refused', '0/0', 2147487766, 'd1000000-0000-0000-0000-00000000000b', 'MESSAGE_TOO_LARGE', 'the record is too large; raise max.message.bytes', 'e11', 'public.orders_outbox', 'orders', 1, '\x6f726465722d3131', '\x7b226e223a2031317d', false, '[{"name": "id", "text": "e11"}]', '2025-03-04 05:06:07.890123+00', '2025-03-04 05:06:07.890123+00', '2027-01-04 14:09:20.848805+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (13, 6, 'orders_slot', 'refused', '0/0', 0, 'd1000000-0000-0000-0000-000000000006', 'MESSAGE_TOO_LARGE', 'the record is too large; raise max.message.bytes', 'e6', 'public.orders_outbox', 'orders', 1, '\x6f726465722d36', '\x7b226e223a20367d', false, '[{"name": "id", "text": "e6"}]', '2025-03-04 05:06:07.890123+00', '2025-03-04 05:06:07.890123+00', '2027-01-04 14:09:20.846402+00', 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (7, NULL, 'orders_slot', 'discarded', '0/1007', 7, 'd1000000-0000-0000-0000-000000000007', 'MESSAGE_TOO_LARGE', 'the record is too large; raise max.message.bytes', 'e7', 'public.orders_outbox', 'orders', 1, '\x6f726465722d37', '\x7b226e223a20377d', false, '[{"name": "id", "text": "e7"}]', '2025-03-04 05:06:07.890123+00', '2025-03-04 05:06:07.890123+00', '2027-01-04 14:09:20.846402+00', 1, NULL, '2027-01-04 14:09:20.881727+00', 'postgres', 'a test order', NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (5, NULL, 'orders_slot', 'behind', '0/1005', 5, 'd1000000-0000-0000-0000-000000000005', '', '', 'e5', 'public.orders_outbox', 'orders', 1, '\x6f726465722d34', NULL, false, '[{"name": "id", "text": "e5"}]', '2025-03-04 05:06:07.890123+00', '2025-03-04 05:06:07.890123+00', '2027-01-04 14:09:20.846402+00', 1, '2027-01-04 14:09:20.881727+00', NULL, NULL, NULL, 13, '\x96550e41490f67c31a5cfed76e658369ccaa6653cb4c4453105c508cb59ce19c');
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (8, NULL, 'orders_slot', 'published', '0/1008', 8, 'd1000000-0000-0000-0000-000000000008', 'MESSAGE_TOO_LARGE', 'the record is too large; raise max.message.bytes', 'e8', 'public.orders_outbox', 'orders', 1, '\x6f726465722d38', '\x73686f72746572', false, '[{"name": "id", "text": "e8"}, {"name": "walpost-replaced", "text": "0fa0dbe717523676210a844ab3627e1e23d41be158e32296ef87ac5991c63ac5"}]', '2025-03-04 05:06:07.890123+00', '2025-03-04 05:06:07.890123+00', '2027-01-04 14:09:20.846402+00', 1, NULL, '2027-01-04 14:09:20.922429+00', 'postgres', 'shortened', NULL, NULL);
INSERT INTO walpost.quarantine OVERRIDING SYSTEM VALUE VALUES (9, NULL, 'orders_slot', 'refused', '0/1009', 9, 'd1000000-0000-0000-0000-000000000009', 'MESSAGE_TOO_LARGE', 'the record is too large; raise max.message.bytes; not tried: the topic is missing; create it', 'e9', 'public.orders_outbox', 'orders', 1, '\x6f726465722d39', '\x7b226e223a20397d', false, '[{"name": "id", "text": "e9"}]', '2025-03-04 05:06:07.890123+00', '2025-03-04 05:06:07.890123+00', '2027-01-04 14:09:20.846402+00', 2, '2027-01-04 14:09:25.926898+00', NULL, NULL, NULL, NULL, NULL);
INSERT INTO walpost.quarantine_part VALUES ('orders_slot', '0/1004', 4, 0, '\x666972737400');
INSERT INTO walpost.quarantine_part VALUES ('orders_slot', '0/1004', 4, 1, '\x7365636f6e64');
INSERT INTO walpost.readers VALUES ('orders_slot', NULL, '833', '0/194BF78');
INSERT INTO walpost.replay VALUES ('replay-1', 'orders_slot', '{"topic": "orders"}', 17, 'public.orders_outbox', '(3,14)', '2027-01-04 14:09:20.968516+00', '2027-01-04 14:09:20.968516+00', NULL);
SELECT pg_catalog.setval('walpost.gap_id_seq', 6, true);
SELECT pg_catalog.setval('walpost.operator_log_id_seq', 5, true);
SELECT pg_catalog.setval('walpost.quarantine_id_seq', 13, true);
ALTER TABLE ONLY walpost.aggregate_versions
    ADD CONSTRAINT aggregate_versions_pkey PRIMARY KEY (aggregate_type, aggregate_id);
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
ALTER TABLE ONLY walpost.outbox_schema
    ADD CONSTRAINT outbox_schema_pkey PRIMARY KEY (object);
ALTER TABLE ONLY walpost.poll_cursor
    ADD CONSTRAINT poll_cursor_pkey PRIMARY KEY (source);
ALTER TABLE ONLY walpost.poll_worker
    ADD CONSTRAINT poll_worker_pkey PRIMARY KEY (source, instance);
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
