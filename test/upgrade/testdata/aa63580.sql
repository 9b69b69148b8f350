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
ALTER SCHEMA walpost OWNER TO {name}_owner;
CREATE FUNCTION walpost.append_only() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  raise exception '%.% is append-only: % is refused', tg_table_schema, tg_table_name, lower(tg_op)
    using errcode = 'restrict_violation', hint = 'An event is a fact: write another one.';
end $$;
ALTER FUNCTION walpost.append_only() OWNER TO {name}_owner;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.consumer_floors (
    consumer text NOT NULL,
    floor timestamp with time zone NOT NULL
);
ALTER TABLE public.consumer_floors OWNER TO {name}_owner;
CREATE TABLE public.consumer_positions (
    consumer text NOT NULL,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    version bigint NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL
)
WITH (fillfactor='70');
ALTER TABLE public.consumer_positions OWNER TO {name}_owner;
CREATE TABLE public.consumer_starts (
    consumer text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    start_offset bigint NOT NULL,
    log_offset bigint NOT NULL,
    tries integer NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL
)
WITH (fillfactor='50');
ALTER TABLE public.consumer_starts OWNER TO {name}_owner;
CREATE TABLE public.effects (
    id bigint NOT NULL,
    n integer NOT NULL
);
ALTER TABLE public.effects OWNER TO {name}_owner;
ALTER TABLE public.effects ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.effects_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.outbox_events (
    seq bigint NOT NULL,
    event_id uuid NOT NULL,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    aggregate_version bigint,
    event_type text NOT NULL,
    schema_version integer DEFAULT 1 NOT NULL,
    payload jsonb NOT NULL,
    occurred_at timestamp with time zone NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    tenant_id text,
    traceparent text,
    tracestate text,
    headers jsonb,
    CONSTRAINT outbox_events_aggregate_id_check CHECK (((length(aggregate_id) >= 1) AND (length(aggregate_id) <= 1024))),
    CONSTRAINT outbox_events_aggregate_type_check CHECK (((length(aggregate_type) >= 1) AND (length(aggregate_type) <= 200)))
);
ALTER TABLE public.outbox_events OWNER TO {name}_owner;
ALTER TABLE public.outbox_events ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.outbox_events_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.parked_events (
    seq bigint NOT NULL,
    consumer text NOT NULL,
    event_id uuid NOT NULL,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    aggregate_version bigint,
    event_type text NOT NULL,
    schema_version integer NOT NULL,
    occurred_at timestamp with time zone,
    tenant_id text,
    traceparent text,
    tracestate text,
    topic text NOT NULL,
    kafka_partition integer NOT NULL,
    kafka_offset bigint NOT NULL,
    record_time timestamp with time zone,
    key bytea,
    value bytea,
    headers jsonb DEFAULT '[]'::jsonb NOT NULL,
    reason text NOT NULL,
    error text DEFAULT ''::text NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    parked_at timestamp with time zone DEFAULT now() NOT NULL,
    resolved_at timestamp with time zone,
    resolved_by text,
    resolution text,
    CONSTRAINT parked_events_reason_check CHECK ((reason = ANY (ARRAY['gap'::text, 'failed'::text, 'crash'::text, 'held'::text, 'too_old'::text])))
);
ALTER TABLE public.parked_events OWNER TO {name}_owner;
ALTER TABLE public.parked_events ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.parked_events_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.processed_events (
    consumer text NOT NULL,
    event_id uuid NOT NULL,
    processed_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);
ALTER TABLE public.processed_events OWNER TO {name}_owner;
CREATE TABLE walpost.aggregate_versions (
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    version bigint NOT NULL
)
WITH (fillfactor='70');
ALTER TABLE walpost.aggregate_versions OWNER TO {name}_owner;
CREATE TABLE walpost.checkpoint (
    slot text NOT NULL,
    system_identifier text NOT NULL,
    timeline integer NOT NULL,
    lsn pg_lsn NOT NULL,
    kafka_cluster text NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    owner text DEFAULT ''::text NOT NULL,
    epoch bigint DEFAULT 0 NOT NULL
)
WITH (fillfactor='50');
ALTER TABLE walpost.checkpoint OWNER TO {name}_owner;
CREATE TABLE walpost.checkpoint_offset (
    slot text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    log_offset bigint NOT NULL
)
WITH (fillfactor='50');
ALTER TABLE walpost.checkpoint_offset OWNER TO {name}_owner;
CREATE TABLE walpost.outbox_schema (
    object text NOT NULL,
    version integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL,
    applied_by text DEFAULT SESSION_USER NOT NULL
);
ALTER TABLE walpost.outbox_schema OWNER TO {name}_owner;
INSERT INTO public.consumer_positions VALUES ('billing', 'order', 'order-1', 5, '2026-12-30 05:03:24.487628+00');
INSERT INTO public.consumer_positions VALUES ('billing', 'order', 'order-2', 5, '2026-12-30 05:03:24.49256+00');
INSERT INTO public.consumer_positions VALUES ('billing', 'order', 'order-0', 5, '2026-12-30 05:03:24.493898+00');
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (1, 1);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (2, 2);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (3, 3);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (4, 4);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (5, 5);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (6, 6);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (7, 7);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (8, 8);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (9, 9);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (10, 10);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (11, 11);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (12, 12);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (13, 13);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (14, 14);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (15, 15);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (1, '00000000-0000-4000-8000-000000000001', 'order', 'order-1', 1, 'Changed', 1, '1', '2026-12-30 05:03:22.88873+00', '2026-12-30 05:03:22.88819+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (2, '00000000-0000-4000-8000-000000000002', 'order', 'order-2', 1, 'Changed', 1, '2', '2026-12-30 05:03:22.91049+00', '2026-12-30 05:03:22.904958+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (3, '00000000-0000-4000-8000-000000000003', 'order', 'order-0', 1, 'Changed', 1, '3', '2026-12-30 05:03:22.915277+00', '2026-12-30 05:03:22.915223+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (4, '00000000-0000-4000-8000-000000000004', 'order', 'order-1', 2, 'Changed', 1, '4', '2026-12-30 05:03:22.917577+00', '2026-12-30 05:03:22.91749+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (5, '00000000-0000-4000-8000-000000000005', 'order', 'order-2', 2, 'Changed', 1, '5', '2026-12-30 05:03:22.91826+00', '2026-12-30 05:03:22.918224+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (6, '00000000-0000-4000-8000-000000000006', 'order', 'order-0', 2, 'Changed', 1, '6', '2026-12-30 05:03:22.919104+00', '2026-12-30 05:03:22.919072+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (7, '00000000-0000-4000-8000-000000000007', 'order', 'order-1', 3, 'Changed', 1, '7', '2026-12-30 05:03:22.919489+00', '2026-12-30 05:03:22.919456+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (8, '00000000-0000-4000-8000-000000000008', 'order', 'order-2', 3, 'Changed', 1, '8', '2026-12-30 05:03:22.919882+00', '2026-12-30 05:03:22.919808+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (9, '00000000-0000-4000-8000-000000000009', 'order', 'order-0', 3, 'Changed', 1, '9', '2026-12-30 05:03:22.92029+00', '2026-12-30 05:03:22.920221+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (10, '00000000-0000-4000-8000-00000000000a', 'order', 'order-1', 4, 'Changed', 1, '10', '2026-12-30 05:03:22.921795+00', '2026-12-30 05:03:22.921735+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (11, '00000000-0000-4000-8000-00000000000b', 'order', 'order-2', 4, 'Changed', 1, '11', '2026-12-30 05:03:24.028449+00', '2026-12-30 05:03:24.028001+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (12, '00000000-0000-4000-8000-00000000000c', 'order', 'order-0', 4, 'Changed', 1, '12', '2026-12-30 05:03:24.036177+00', '2026-12-30 05:03:24.03578+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (13, '00000000-0000-4000-8000-00000000000d', 'order', 'order-1', 5, 'Changed', 1, '13', '2026-12-30 05:03:24.045978+00', '2026-12-30 05:03:24.041341+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (14, '00000000-0000-4000-8000-00000000000e', 'order', 'order-2', 5, 'Changed', 1, '14', '2026-12-30 05:03:24.054318+00', '2026-12-30 05:03:24.05423+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (15, '00000000-0000-4000-8000-00000000000f', 'order', 'order-0', 5, 'Changed', 1, '15', '2026-12-30 05:03:24.055787+00', '2026-12-30 05:03:24.055237+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (16, '00000000-0000-4000-8000-000000000010', 'order', 'order-1', 6, 'Changed', 1, '16', '2026-12-30 05:03:24.059438+00', '2026-12-30 05:03:24.059265+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (17, '00000000-0000-4000-8000-000000000011', 'order', 'order-2', 6, 'Changed', 1, '17', '2026-12-30 05:03:24.067442+00', '2026-12-30 05:03:24.067288+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (18, '00000000-0000-4000-8000-000000000012', 'order', 'order-0', 6, 'Changed', 1, '18', '2026-12-30 05:03:24.078214+00', '2026-12-30 05:03:24.077448+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (19, '00000000-0000-4000-8000-000000000013', 'order', 'order-1', 7, 'Changed', 1, '19', '2026-12-30 05:03:24.08296+00', '2026-12-30 05:03:24.082902+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (20, '00000000-0000-4000-8000-000000000014', 'order', 'order-2', 7, 'Changed', 1, '20', '2026-12-30 05:03:24.086075+00', '2026-12-30 05:03:24.085962+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (21, '00000000-0000-4000-8000-000000000015', 'order', 'order-0', 7, 'Changed', 1, '21', '2026-12-30 05:03:24.381563+00', '2026-12-30 05:03:24.380567+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (22, '00000000-0000-4000-8000-000000000016', 'order', 'order-1', 8, 'Changed', 1, '22', '2026-12-30 05:03:24.389668+00', '2026-12-30 05:03:24.389568+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (23, '00000000-0000-4000-8000-000000000017', 'order', 'order-2', 8, 'Changed', 1, '23', '2026-12-30 05:03:24.397514+00', '2026-12-30 05:03:24.395494+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (24, '00000000-0000-4000-8000-000000000018', 'order', 'order-0', 8, 'Changed', 1, '24', '2026-12-30 05:03:24.398296+00', '2026-12-30 05:03:24.398243+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (25, '00000000-0000-4000-8000-000000000019', 'order', 'order-1', 9, 'Changed', 1, '25', '2026-12-30 05:03:24.404044+00', '2026-12-30 05:03:24.403261+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (26, '00000000-0000-4000-8000-00000000001a', 'order', 'order-2', 9, 'Changed', 1, '26', '2026-12-30 05:03:24.408818+00', '2026-12-30 05:03:24.408728+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (27, '00000000-0000-4000-8000-00000000001b', 'order', 'order-0', 9, 'Changed', 1, '27', '2026-12-30 05:03:24.409449+00', '2026-12-30 05:03:24.409388+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (28, '00000000-0000-4000-8000-00000000001c', 'order', 'order-1', 10, 'Changed', 1, '28', '2026-12-30 05:03:24.415717+00', '2026-12-30 05:03:24.41319+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (29, '00000000-0000-4000-8000-00000000001d', 'order', 'order-2', 10, 'Changed', 1, '29', '2026-12-30 05:03:24.418541+00', '2026-12-30 05:03:24.418498+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (30, '00000000-0000-4000-8000-00000000001e', 'order', 'order-0', 10, 'Changed', 1, '30', '2026-12-30 05:03:24.420849+00', '2026-12-30 05:03:24.418958+00', NULL, NULL, NULL, NULL);
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000001', '2026-12-30 05:03:24.462201+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000002', '2026-12-30 05:03:24.469675+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000003', '2026-12-30 05:03:24.471434+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000004', '2026-12-30 05:03:24.472346+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000005', '2026-12-30 05:03:24.474159+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000006', '2026-12-30 05:03:24.474947+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000007', '2026-12-30 05:03:24.476365+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000008', '2026-12-30 05:03:24.484876+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000009', '2026-12-30 05:03:24.485659+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000a', '2026-12-30 05:03:24.486171+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000b', '2026-12-30 05:03:24.486682+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000c', '2026-12-30 05:03:24.487153+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000d', '2026-12-30 05:03:24.48767+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000e', '2026-12-30 05:03:24.492657+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000f', '2026-12-30 05:03:24.493954+00');
INSERT INTO walpost.checkpoint VALUES ('{name}', '7724950537593507473', 1, '0/19CCFB0', 'BU3UltAgmtIP-qmCbCZqCg', '2026-12-30 05:03:23.929794+00', '0898649b07eb', 1);
INSERT INTO walpost.checkpoint_offset VALUES ('{name}', '{name}', 0, 7);
INSERT INTO walpost.checkpoint_offset VALUES ('{name}', '{name}', 1, 3);
INSERT INTO walpost.outbox_schema VALUES ('walpost.append_only', 1, '2026-12-30 05:03:22.637436+00', '{name}_owner');
INSERT INTO walpost.outbox_schema VALUES ('public.outbox_events', 1, '2026-12-30 05:03:22.637436+00', '{name}_owner');
INSERT INTO walpost.outbox_schema VALUES ('walpost.aggregate_versions', 1, '2026-12-30 05:03:22.637436+00', '{name}_owner');
INSERT INTO walpost.outbox_schema VALUES ('public.processed_events', 1, '2026-12-30 05:03:22.637436+00', '{name}_owner');
SELECT pg_catalog.setval('public.effects_id_seq', 15, true);
SELECT pg_catalog.setval('public.outbox_events_seq_seq', 30, true);
SELECT pg_catalog.setval('public.parked_events_seq_seq', 1, false);
ALTER TABLE ONLY public.consumer_floors
    ADD CONSTRAINT consumer_floors_pkey PRIMARY KEY (consumer);
ALTER TABLE ONLY public.consumer_positions
    ADD CONSTRAINT consumer_positions_pkey PRIMARY KEY (consumer, aggregate_type, aggregate_id);
ALTER TABLE ONLY public.consumer_starts
    ADD CONSTRAINT consumer_starts_pkey PRIMARY KEY (consumer, topic, partition);
ALTER TABLE ONLY public.outbox_events
    ADD CONSTRAINT outbox_events_pkey PRIMARY KEY (event_id);
ALTER TABLE ONLY public.parked_events
    ADD CONSTRAINT parked_events_pkey PRIMARY KEY (consumer, event_id);
ALTER TABLE ONLY public.processed_events
    ADD CONSTRAINT processed_events_pkey PRIMARY KEY (consumer, event_id);
ALTER TABLE ONLY walpost.aggregate_versions
    ADD CONSTRAINT aggregate_versions_pkey PRIMARY KEY (aggregate_type, aggregate_id);
ALTER TABLE ONLY walpost.checkpoint_offset
    ADD CONSTRAINT checkpoint_offset_pkey PRIMARY KEY (slot, topic, partition);
ALTER TABLE ONLY walpost.checkpoint
    ADD CONSTRAINT checkpoint_pkey PRIMARY KEY (slot);
ALTER TABLE ONLY walpost.outbox_schema
    ADD CONSTRAINT outbox_schema_pkey PRIMARY KEY (object);
CREATE INDEX outbox_events_created_at_idx ON public.outbox_events USING brin (created_at);
CREATE INDEX parked_events_consumer_aggregate_type_aggregate_id_aggregat_idx ON public.parked_events USING btree (consumer, aggregate_type, aggregate_id, aggregate_version, seq) WHERE (resolved_at IS NULL);
CREATE INDEX processed_events_processed_at_idx ON public.processed_events USING brin (processed_at);
CREATE TRIGGER walpost_append_only BEFORE UPDATE ON public.outbox_events FOR EACH ROW EXECUTE FUNCTION walpost.append_only();
ALTER TABLE public.outbox_events ENABLE ALWAYS TRIGGER walpost_append_only;
CREATE TRIGGER walpost_append_only_truncate BEFORE TRUNCATE ON public.outbox_events FOR EACH STATEMENT EXECUTE FUNCTION walpost.append_only();
ALTER TABLE public.outbox_events ENABLE ALWAYS TRIGGER walpost_append_only_truncate;
CREATE PUBLICATION {name} WITH (publish = 'insert', publish_via_partition_root = true);
ALTER PUBLICATION {name} OWNER TO {name}_owner;
ALTER PUBLICATION {name} ADD TABLE ONLY public.outbox_events;
GRANT USAGE ON SCHEMA walpost TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_floors TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_positions TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_starts TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.effects TO {name}_app;
GRANT INSERT ON TABLE public.outbox_events TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.parked_events TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.processed_events TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE walpost.checkpoint TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE walpost.checkpoint_offset TO {name}_relay;
