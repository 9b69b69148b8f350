-- Version 5 replaces the facts inside texts with columns. It drops the old columns, which an older release would misread.
-- In a table that is converted already, the old columns are added empty, so that no row matches.
create function walpost.convert_recent(recent text[], deleted bigint) returns jsonb language sql as $$
  select jsonb_build_object(
    'last_transactions', coalesce(jsonb_object_agg(substr(entry, strpos(entry, ' ') + 1), split_part(entry, ' ', 1) order by n desc)
                                  filter (where entry ~ '^[0-9]+ '), '{}'),
    'last_rows', coalesce(jsonb_object_agg(document ->> 'table', document - 'table' order by n desc) filter (where document ->> 'table' <> ''), '{}'),
    'counted_tables', (array_agg(coalesce(nullif(document -> 'counted', 'null'), '[]') order by n)
                       filter (where document -> 'counted' is not null and document -> 'rows' = to_jsonb(deleted)))[1])
    from unnest(recent) with ordinality e (entry, n), lateral (select case when entry like '{%' then entry::jsonb end) d (document)
$$;

alter table walpost.checkpoint add column if not exists recent text[],
  add column if not exists last_transactions jsonb not null default '{}', add column if not exists last_rows jsonb not null default '{}',
  add column if not exists counted_tables bigint[], add column if not exists deletion_counted boolean not null default false;
-- The row gets a new xmin, which must not change what the old one said of written_by and published_before.
update walpost.checkpoint c set
  (last_transactions, last_rows, counted_tables) = (
    select last_transactions, last_rows, counted_tables from jsonb_populate_record(c, walpost.convert_recent(c.recent, c.deleted))),
  deletion_counted = deletion_counted or '{"deleted":true}' = any (coalesce(recent, '{}')),
  advanced = case when advanced -> 'recent' is null then advanced else (advanced - 'recent') || (
    select walpost.convert_recent(a.recent, a.deleted) from jsonb_to_record(advanced) a (recent text[], deleted bigint)) end,
  written_by = case when written_by::xid = xmin then pg_current_xact_id() when written_by::xid = pg_current_xact_id()::xid then '0' else written_by end,
  published_before = case when age(xmin) > age(published_before::xid) and age(published_before::xid) >= 0 then null else published_before end
 where recent <> '{}' or advanced -> 'recent' is not null;
-- After a savepoint, xmin is the id of the subtransaction.
update walpost.checkpoint set written_by = (written_by::text::bigint + age(written_by::xid) - age(xmin))::text::xid8
 where written_by = pg_current_xact_id() and written_by::xid <> xmin and age(xmin) < age(written_by::xid);
alter table walpost.checkpoint drop column recent;

alter table walpost.gap add column if not exists detail text, add column if not exists recent text[],
  add column if not exists problem text, add column if not exists closed_because text,
  add column if not exists description text not null default '', add column if not exists kafka_before text, add column if not exists kafka_after text,
  add column if not exists only_tables boolean not null default false, add column if not exists only_partition boolean not null default false,
  add column if not exists new_tables boolean not null default false, add column if not exists manual boolean not null default false,
  add column if not exists asked boolean not null default false, add column if not exists wanted_all boolean not null default false,
  add column if not exists wanted_from timestamptz, add column if not exists backfill_at timestamptz, add column if not exists backfill_outcome text,
  add column if not exists backfill_events bigint, add column if not exists backfill_rows bigint, add column if not exists backfill_from timestamptz,
  add column if not exists backfill_error jsonb, add column if not exists unproven_to pg_lsn,
  add column if not exists last_transactions jsonb not null default '{}', add column if not exists last_rows jsonb not null default '{}',
  add column if not exists counted_tables bigint[], add column if not exists closed_as text, add column if not exists closed_note text;
update walpost.gap g set
  description = case when reason = 'slot_missing' then replace(detail, '" does not exist', '" did not exist')
                     else replace(detail, 'what was published until then is in the', 'earlier events are in the') end,
  (kafka_before, kafka_after) = (
    select m[1], m[2] from regexp_match(detail, '^what was published until then is in the Kafka cluster (.*), and this one is (.*)') m
     where reason = 'another_kafka'),
  only_tables = 'only' = any (recent), only_partition = 'partition' = any (recent), new_tables = 'new' = any (recent),
  manual = 'manual' = any (recent), asked = 'asked' = any (recent), wanted_all = 'wanted:all' = any (recent),
  wanted_from = (select max(substr(entry, 8)::timestamptz) from unnest(recent) entry where entry ~ '^wanted:[0-9]'),
  (last_transactions, last_rows, counted_tables) = (
    select last_transactions, last_rows, counted_tables from jsonb_populate_record(g, walpost.convert_recent(g.recent, g.deleted))),
  -- The proof of an unproven gap is not carried over: it needs another backfill.
  (backfill_events, backfill_rows, backfill_from, backfill_outcome, backfill_error, closed_as, closed_note) = (
    select split_part(summary, ' ', 1)::bigint, substring(summary from '([0-9]+) that it has')::bigint,
           substring(summary from ' that it has from ([0-9T:-]{19}Z) on')::timestamptz,
           case when closing in ('proven', 'declared') then closing when closing = 'confirmed' then 'unproven' when problem = '' then null
                when strpos(problem, ', which voids retention.only_walpost_deletes') > 0 then 'declaration_void'
                when strpos(problem, '--from TIME') > 0 then 'needs_from' when strpos(problem, 'no row belongs to ') > 0 then 'needs_replay'
                when doubted then 'doubtful' else 'failed' end,
           case when problem <> '' and not filled then jsonb_build_object(
             'text', case when doubt ~ '^unproven up to WAL byte ' then regexp_replace(split_part(doubt, '; ', 1), '^[^,]*', 'it is unproven')
                          else regexp_replace(doubt, 'recover(?= --(give-up|confirm|from))', 'recover --gap ' || g.id, 'g') end,
             'steps', array[array[jsonb_build_object('text', '"'), '{"code": "walpost recover"}', jsonb_build_object('text', '" repeats the backfill')]]) end,
           closing, case when filled then regexp_replace(substr(closed_because, length(summary) + 3), '^confirmed: ', '')
                         else regexp_replace(closed_because, '^given up: ', '') end
      from (select coalesce(closed_because ~ counts, false), problem ~ counts from (values ('^[0-9]+ events are published from the table')) v (counts)) f (filled, doubted),
           lateral (select split_part(case when filled then closed_because when doubted then problem end, '; ', 1)) s (summary),
           lateral (select case when doubted then substr(problem, strpos(problem, '; ') + 2) else problem end,
                           case when filled and starts_with(closed_because, summary || '; confirmed: ') then 'confirmed'
                                when filled and closed_because like '%closed on the declaration that only walpost deletes%' then 'declared'
                                when filled then 'proven' when closed_because ~ '^(filled by slot|left to) ' then 'other_slot'
                                when closed_because = 'it is of the database that this is a copy of' then 'other_database'
                                when closed_at is not null then 'given_up' end) t (doubt, closing))
 where detail is not null;
alter table walpost.gap drop column detail, drop column recent, drop column problem, drop column closed_because;
drop function walpost.convert_recent(text[], bigint);

alter table walpost.quarantine add column if not exists detail text, add column if not exists refusal jsonb, add column if not exists obstacle jsonb;
update walpost.quarantine set (refusal, obstacle) = (
  select (array_agg(failure order by n))[1], (array_agg(failure order by n))[2]
    from unnest(array[split_part(detail, '; not tried: ', 1), substring(detail from '; not tried: (.*)')]) with ordinality p (part, n),
         lateral (select split_part(part, '; ', 1), substring(part from '; (.*)')) e (cause, hint),
         lateral (select case when part <> '' then jsonb_strip_nulls(jsonb_build_object(
           'code', case when strpos(part, 'cannot be made:') > 0 then 'topic_not_created'
                        else coalesce(substring(cause from '[(]([A-Z_]+)[)]$'), case when n = 1 then reason end) end,
           'text', cause, 'steps', case when hint <> '' then to_jsonb(array[array[jsonb_build_object('text', hint)]]) end)) end) f (failure))
 where detail <> '';
alter table walpost.quarantine drop column detail;
