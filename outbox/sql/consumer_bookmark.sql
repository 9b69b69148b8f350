-- walpost_join registers the Kafka group for which a consumer works, as Consumer.Join does in Go.
create or replace function {schema}walpost_join(name text, joining text) returns void language plpgsql as $$
declare
  registered text;
begin
  insert into {schema}consumer_groups (consumer, kafka_group) values (name, joining) on conflict do nothing;
  select kafka_group into registered from {schema}consumer_groups where consumer = name;
  if registered <> joining then
    raise sqlstate 'WP002' using
      message = format('the name %L belongs to the consumer group %L, not %L: each group would treat the other''s events as duplicates',
                       name, registered, joining),
      hint = format('Give each group its own consumer name. If the group was renamed: delete from consumer_groups where consumer = %L', name);
  end if;
end $$;

-- walpost_check_restart refuses to read a partition again from below the offset at which the consumer began,
-- because the consumer cannot deduplicate the earlier records.
create or replace function {schema}walpost_check_restart(s {schema}consumer_starts, restart bigint, reached bigint)
returns void language plpgsql as $$
begin
  if restart < s.first_offset then
    raise sqlstate 'WP002' using
      message = format('%s/%s may have been recreated or truncated, and consumer %L began at offset %s, so it cannot tell which records are new',
                       s.topic, s.partition, s.consumer, s.first_offset),
      hint = format('Stop the group, and reset the partition''s offset: to %s if the topic still has the records that the consumer has read, '
                    'and otherwise as in docs/reference/go-runner.md#recreated-and-truncated-topics.', reached);
  end if;
end $$;

-- walpost_first_unread returns the offset of a partition's first record that the consumer has not read, or null if that is unknown.
create or replace function {schema}walpost_first_unread(bookmark bigint, group_offset bigint, marked boolean) returns bigint language sql as $$
  select case when marked or group_offset is null then coalesce(bookmark, group_offset) else group_offset end
$$;

-- walpost_start_warning returns what an operator should know about a partition's start, or null.
create or replace function {schema}walpost_start_warning(bookmark bigint, group_offset bigint, marked boolean, earliest bigint)
returns text language plpgsql as $$
declare
  unread bigint := {schema}walpost_first_unread(bookmark, group_offset, marked);
begin
  if unread < earliest then
    return format('the records from offset %s to %s were removed before they were read. Replay their events from the outbox table, '
                  'and set the topic''s retention above the consumer''s longest downtime', unread, earliest - 1);
  elsif marked and bookmark is null then
    return format('the database has no copy of the group''s offset %s, and may lack the effects of earlier records. '
                  'See docs/reference/go-runner.md#partitions-without-a-bookmark', group_offset);
  elsif marked and bookmark < group_offset then
    return format('the database''s bookmark is below the group''s offset %s, as after a restore or a failover. Reading again from offset %s',
                  group_offset, bookmark);
  elsif group_offset is null and bookmark > earliest then
    return format('the group has no offset, so the topic may have been recreated. Reading again from offset %s', earliest);
  end if;
  return null;
end $$;

-- open_partition decides where an assigned partition starts, and stores that offset as its bookmark. The caller commits
-- its offsets to Kafka with the mark as their metadata. A marked offset says that effects were committed, but only the bookmark
-- shows that the database still has them. Any other offset is somebody's decision. Kafka deletes a group's offsets
-- with their topic, so a partition without one is read again.
create or replace function {schema}open_partition(
  consumer text, kafka_group text, topic text, partition integer, group_offset bigint, group_metadata text, earliest bigint,
  out start_offset bigint, out mark text, out warning text
) language plpgsql as $$
#variable_conflict use_variable
declare
  s      {schema}consumer_starts;
  marked boolean;
begin
  perform {schema}walpost_check_call(consumer);
  if (kafka_group <> '' and topic <> '' and partition >= 0 and earliest >= 0) is not true then
    raise invalid_parameter_value using message = 'open_partition needs a group, a topic, a partition and its earliest offset';
  end if;
  perform {schema}walpost_join(consumer, kafka_group);
  insert into {schema}consumer_starts (consumer, topic, partition, start_offset, log_offset, tries)
  values (consumer, topic, partition, -1, -1, 0) on conflict do nothing;
  select * into s from {schema}consumer_starts t where (t.consumer, t.topic, t.partition) = (consumer, topic, partition) for update;
  s.next_offset := nullif(s.next_offset, -1);
  group_offset := case when group_offset >= 0 then group_offset end;
  mark := 'walpost:' || consumer;
  marked := group_offset is not null and group_metadata is not distinct from mark;
  start_offset := greatest(case when marked then least(group_offset, s.next_offset) else group_offset end, earliest);
  warning := topic || '/' || partition || ': ' || {schema}walpost_start_warning(s.next_offset, group_offset, marked, earliest);
  if group_offset is null then
    perform {schema}walpost_check_restart(s, start_offset, s.next_offset);
  end if;
  if s.next_offset is null or not marked and (start_offset > s.next_offset or start_offset < s.first_offset) then
    s.first_offset := case when start_offset > earliest then start_offset else 0 end;
    s.first_checksum := 0;
  end if;
  update {schema}consumer_starts t
     set next_offset = start_offset, first_offset = s.first_offset, first_checksum = s.first_checksum, updated_at = now(),
         sample_offset = case when marked then s.sample_offset end, -- a Go consumer's sample may be from another log
         sample_checksum = case when marked then s.sample_checksum end,
         began_late = start_offset > 0 and (s.next_offset is null or s.began_late)
   where (t.consumer, t.topic, t.partition) = (consumer, topic, partition);
end $$;

-- try_open_partition is open_partition, but has no row while another instance's handler keeps the bookmark locked.
-- lost counts the records of the warning: those that Kafka has removed unread, or whose effects the database may lack.
create or replace function {schema}try_open_partition(
  consumer text, kafka_group text, topic text, partition integer, group_offset bigint, group_metadata text, earliest bigint
) returns table (start_offset bigint, mark text, warning text, lost bigint) language plpgsql rows 1 set lock_timeout = '250ms' as $$
#variable_conflict use_variable
declare
  bookmark bigint;
  marked   boolean;
begin
  select nullif(t.next_offset, -1) into bookmark from {schema}consumer_starts t
   where (t.consumer, t.topic, t.partition) = (consumer, topic, partition) for update;
  select * into start_offset, mark, warning
    from {schema}open_partition(consumer, kafka_group, topic, partition, group_offset, group_metadata, earliest);
  group_offset := case when group_offset >= 0 then group_offset end;
  marked := group_offset is not null and group_metadata is not distinct from mark;
  lost := greatest(0, earliest - {schema}walpost_first_unread(bookmark, group_offset, marked),
                   case when marked and bookmark is null then group_offset - earliest end);
  return next;
exception when lock_not_available then
end $$;

-- check_bookmark fails if the database may lack the effects of records below the caller's position.
create or replace function {schema}check_bookmark(consumer text, topic text, partition integer, "position" bigint)
returns void language plpgsql as $$
#variable_conflict use_variable
begin
  if num_nulls(consumer, topic, partition, "position") > 0 then
    raise invalid_parameter_value using message = 'a bookmark needs a consumer, a topic, a partition and a position';
  end if;
  perform from {schema}consumer_starts t
   where (t.consumer, t.topic, t.partition) = (consumer, topic, partition) and t.next_offset >= "position";
  if not found then
    raise sqlstate 'WP001' using
      message = format('the bookmark of %s/%s is missing or below offset %s, as after a restore or a failover', topic, partition, "position"),
      hint = 'Roll back, and call open_partition for each assigned partition.';
  end if;
end $$;

-- walpost_move_bookmark moves a partition's bookmark past the records from first_offset to last_offset. A former owner of the partition
-- does not move it back. A record below the position does, because the client has restarted a truncated or recreated partition.
create or replace function {schema}walpost_move_bookmark(
  consumer text, topic text, partition integer, "position" bigint, first_offset bigint, last_offset bigint
) returns void language plpgsql as $$
#variable_conflict use_variable
begin
  update {schema}consumer_starts t
     set next_offset = case when first_offset < "position" then last_offset + 1 else greatest(t.next_offset, last_offset + 1) end, updated_at = now()
   where (t.consumer, t.topic, t.partition) = (consumer, topic, partition) and t.next_offset >= "position";
  if not found then
    perform {schema}check_bookmark(consumer, topic, partition, "position");
  elsif first_offset < "position" then
    perform {schema}walpost_check_restart(t, first_offset, "position") from {schema}consumer_starts t
     where (t.consumer, t.topic, t.partition) = (consumer, topic, partition);
  end if;
end $$;

-- receive_next is receive_record for an open partition, and moves its bookmark past the record.
create or replace function {schema}receive_next(
  consumer text, "position" bigint, topic text, partition integer, "offset" bigint, key bytea, value bytea,
  header_names text[], header_values bytea[], record_time timestamptz,
  from_beginning boolean default true, any_id boolean default false
) returns setof {schema}walpost_event language plpgsql rows 1 set jit = off set enable_seqscan = off as $$
begin
  perform {schema}walpost_move_bookmark(consumer, topic, partition, "position", "offset", "offset");
  return query select * from {schema}receive_record(
    consumer, topic, partition, "offset", key, value, header_names, header_values, record_time, from_beginning, any_id);
end $$;
