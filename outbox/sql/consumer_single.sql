-- receive_one is receive_next for a caller that applies one event in each transaction. Its first row is the record's.
-- It releases nothing: if a parked event is ready afterwards, a second row says that it is due. A null position keeps no bookmark.
create or replace function {schema}receive_one(
  consumer text, "position" bigint, topic text, partition integer, "offset" bigint, key bytea, value bytea,
  header_names text[], header_values bytea[], record_time timestamptz,
  from_beginning boolean default true, any_id boolean default false, handlers jsonb default null
) returns setof {schema}walpost_event language plpgsql rows 1 set jit = off set enable_seqscan = off as $$
declare
  e        {schema}parked_events;
  claimed  text := 'nothing';
  received {schema}walpost_event;
begin
  perform {schema}walpost_check_call(consumer);
  if "position" is not null then
    perform {schema}walpost_move_bookmark(consumer, topic, partition, "position", "offset", "offset");
  end if;
  e := {schema}walpost_read_record(consumer, topic, partition, "offset", key, value, header_names, header_values, record_time, any_id);
  if e.aggregate_version is not null and {schema}walpost_has_handler(handlers, e.event_type, e.aggregate_type) then
    claimed := {schema}walpost_claim_plain(e, from_beginning);
  end if;
  if claimed = 'both' then
    received := {schema}walpost_result('apply', e, header_names, header_values);
  else
    received := {schema}walpost_receive(e, header_names, header_values, from_beginning, handlers, has_id => claimed = 'id');
  end if;
  return next received;
  if {schema}walpost_may_release(e, received.outcome) then
    return query select * from {schema}walpost_release_up_to(e, retrying => false, room => 0);
  end if;
end $$;

-- retry_one releases one parked event, and returns rows as receive_one does. That event is the next of the given event's aggregate,
-- or without an id of any aggregate that is due. There are no rows if no such event is ready, or if another instance has it.
create or replace function {schema}retry_one(consumer text, event_id uuid default null, handlers jsonb default null)
returns setof {schema}walpost_event language plpgsql rows 1 set jit = off set enable_seqscan = off as $$
#variable_conflict use_variable
declare
  e {schema}parked_events;
begin
  if event_id is null then
    return query select * from {schema}walpost_retry(consumer, only_first => true, handlers => handlers);
    return;
  end if;
  perform {schema}walpost_check_call(consumer);
  select p.consumer, p.event_id, p.aggregate_type, p.aggregate_id into e.consumer, e.event_id, e.aggregate_type, e.aggregate_id
    from {schema}parked_events p where p.consumer = consumer and p.event_id = event_id;
  perform pg_advisory_xact_lock_shared({schema}walpost_postpone_lock(consumer));
  return query select * from {schema}walpost_release_up_to(e, retrying => true, room => 1, handlers => handlers);
end $$;

-- receive_batch is receive_one for consecutive records of a partition, and has one row for each. The arrays of the headers
-- hold those of all records. It fails if a record is parked or makes another event due, which only receive_one can report.
create or replace function {schema}receive_batch(
  consumer text, "position" bigint, topic text, partition integer, offsets bigint[], keys bytea[], payloads bytea[],
  header_counts integer[], header_names text[], header_values bytea[], record_millis bigint[],
  from_beginning boolean default true, any_id boolean default false, handlers jsonb default null
) returns setof {schema}walpost_event language plpgsql set jit = off set enable_seqscan = off as $$
declare
  passed   integer := 0; -- the headers of the earlier records
  names    text[];
  contents bytea[];
  e        {schema}parked_events;
  events   {schema}parked_events[];
  received {schema}walpost_event;
  results  {schema}walpost_event[];
  plain    boolean := not header_names && '{walpost-replay,walpost-row-time}';
  blocked  boolean;
  kind     text;
  ignored  text[]; -- the pairs of event type and aggregate type that are decided to be ignored
begin
  perform {schema}walpost_check_call(consumer);
  if (cardinality(offsets) > 0
      and cardinality(offsets) = all (array[cardinality(keys), cardinality(payloads), cardinality(header_counts), cardinality(record_millis)])
      and (select sum(n) from unnest(header_counts) n) = all (array[cardinality(header_names), cardinality(header_values)])) is not true then
    raise invalid_parameter_value using message = 'receive_batch needs at least one record, and its arrays need an element for each record or header';
  end if;
  perform {schema}walpost_move_bookmark(consumer, topic, partition, "position", offsets[1], offsets[cardinality(offsets)]);
  for i in 1 .. cardinality(offsets) loop
    names := '{}';
    contents := '{}';
    for h in 1 .. header_counts[i] loop -- a slice would read the arrays from their start
      names[h] := header_names[passed + h];
      contents[h] := header_values[passed + h];
    end loop;
    passed := passed + header_counts[i];
    e := {schema}walpost_read_record(consumer, topic, partition, offsets[i], keys[i], payloads[i], names, contents,
      to_timestamp(nullif(record_millis[i], -1) / 1000.0), any_id);
    received := {schema}walpost_result('apply', e, names, contents);
    if e.event_id is null then
      plain := false;
    elsif not {schema}walpost_has_handler(handlers, e.event_type, e.aggregate_type) then
      kind := array[e.event_type, e.aggregate_type]::text;
      if kind = any (ignored) then
        received.outcome := 'ignored';
      else
        received.outcome := {schema}walpost_decide_handler(e, handlers);
        plain := plain and received.outcome <> 'unhandled';
        if received.outcome = 'ignored' then
          ignored := ignored || kind;
        end if;
      end if;
    end if;
    events[i] := e;
    results[i] := received;
  end loop;
  if plain then
    if {schema}walpost_claim_batch(events, from_beginning) then
      return query select * from unnest(results);
      return;
    end if;
  end if;
  for i in 1 .. cardinality(offsets) loop
    e := events[i];
    received := {schema}walpost_receive(e, results[i].header_names, results[i].header_values, from_beginning, handlers);
    blocked := received.outcome = 'gap';
    if not blocked and {schema}walpost_may_release(e, received.outcome) then
      blocked := exists (select from {schema}walpost_release_up_to(e, retrying => false, room => 0));
    end if;
    if blocked then
      raise sqlstate 'WP003' using message = format('record at %s/%s offset %s is parked or releases parked events', topic, partition, offsets[i]),
        hint = 'Roll back, and pass each record to receive_one.';
    end if;
    return next received;
  end loop;
end $$;

-- walpost_forbid_commit opens a cursor that keeps a handler from ending the transaction, and that the caller closes before its commit.
-- PostgreSQL evaluates a held cursor at the commit, which then fails. After a rollback, the cursor is missing.
create or replace function {schema}walpost_forbid_commit() returns boolean language sql as $$
  declare "a handler must not commit or roll back" cursor with hold for select current_setting('a handler must not commit');
  select true
$$;
