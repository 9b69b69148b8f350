-- The tables of every installation. A change here needs a new file in ../migrations.

-- checkpoint has one row for each slot or polling cursor: how far it is published, and what the next relay needs to
-- notice that events may be missing. The table's comment holds the version of the schema.
create table if not exists walpost.checkpoint (
  -- The name of the replication slot. A name with a dot is a polling cursor, such as `walpost.poll`, or one of its
  -- shares, such as `walpost.poll.2of4`.
  slot              text primary key,
  -- The PostgreSQL cluster that `lsn` belongs to. Empty if it is not known yet.
  system_identifier text not null,
  -- The timeline that `lsn` belongs to, or 0.
  timeline          integer not null,
  -- The low-water mark: every event at or below it is in Kafka, in quarantine or in a gap. `0/0` until the first save.
  lsn               pg_lsn not null,
  -- The id of the Kafka cluster that the offsets in `checkpoint_offset` belong to.
  kafka_cluster     text not null,
  -- Everything committed before this time is published.
  updated_at        timestamptz not null default now(),
  -- The instance that claimed the row last.
  owner             text not null default '',
  -- The number of claims. A relay writes only while this equals the number of its own claim.
  epoch             bigint not null default 0,
  -- The Kafka producers that may have written after the stored offsets, each as `id/epoch`. If it is empty, the
  -- deduplication scan trusts no producer and compares contents. The last entry ends in `/bytes` if all events after
  -- `lsn` were published in commit order, with a `relay.in_flight_bytes` of at most that.
  producers         text[] not null default '{}',
  -- The time of the last save.
  saved_at          timestamptz,
  -- A JSON fingerprint of the publication and its outbox tables, to detect changes. `slot drop` empties it.
  publication       text not null default '',
  -- The tables that are or were outboxes of this slot, each as `OID schema.name`.
  tables            text[] not null default '{}',
  -- What older transactions wrote is published, quarantined or in a gap, or predates the slot. A backfill starts here.
  published_before  xid8,
  -- The next value of `published_before`: all older transactions had ended when the WAL ended at `next_lsn`.
  next_before       xid8,
  -- The position that `lsn` must reach before `next_before` takes effect. Until the first save, it is where the
  -- slot begins. A polling relay stores `FFFFFFFF/FFFFFFFF`.
  next_lsn          pg_lsn,
  -- This transaction began after `checkpoint_offset.newer_offset` was copied.
  newer_before      xid8,
  -- When `older_offset` and `newer_offset` were last advanced.
  shifted_at        timestamptz,
  -- The state of the rows that predate the slot: `none`, `undecided`, `begun` (a snapshot is owed), `delivered` or `unknown`.
  snapshot          text not null default 'none',
  -- The id of the transaction that was published last from each table, as a JSON object by the table's name.
  last_transactions jsonb not null default '{}',
  -- The number and the digests of the row that was published last from each table, as a JSON object by the table's name.
  last_rows         jsonb not null default '{}',
  -- How many bytes beyond `lsn` the relay may confirm the slot before its next save. It is 0 after a clean shutdown.
  -- A slot that is further ahead was moved by something else.
  ahead             bigint,
  -- The `epoch` in which `ahead` was written. In any other epoch, `ahead` is ignored.
  ahead_epoch       bigint,
  -- A random id that all slots of a database and of its clones share. The system identifier cannot serve, because
  -- unrelated servers from one disk image share it.
  database_id       text not null default '',
  -- Empty in the original database, and a random id in a clone that an operator has declared as one.
  installation      text not null default '',
  -- Why the relay cannot tell whether this database is the original or a clone. No relay starts while it is set.
  in_doubt          text not null default '',
  -- Set after a failover or restore until the relay has listed the events that only Kafka has: where the WAL ended
  -- when the relay first saw this server.
  compare_to        pg_lsn,
  -- Set while the relay checks whether something else advanced the slot: the gap that would follow, and the values
  -- of `last_transactions`, `last_rows`, `deleted`, `counted_tables`, `counted_in` and `parts` when the check began.
  advanced          jsonb,
  -- The transaction that wrote the row. If it differs from the row's `xmin`, the row came from a dump, and its
  -- transaction ids and OIDs are void. Updates keep it current. Null if it is not known.
  written_by        xid8,
  -- The role that the last relay logged in as.
  role              text not null default '',
  -- What the last relay found missing in Kafka, so that the next start waits less for it: `transaction coordinator`,
  -- `group coordinator`, `leader`, or `topic NAME` for a deleted topic.
  in_vain           text[] not null default '{}',
  -- PostgreSQL's count of deleted outbox rows, without walpost's own, at a time up to which everything is published.
  deleted           bigint,
  -- The OIDs of the tables whose deletions `deleted` includes, or null if they are not known.
  counted_tables    bigint[],
  -- Whether walpost has counted a deletion by others, which voids `retention.only_walpost_deletes`.
  deletion_counted  boolean not null default false,
  -- The period of PostgreSQL's statistics that `deleted` belongs to. A crash, promotion or reset starts a new one.
  counted_in        text not null default '',
  -- Whether something other than walpost has deleted outbox rows, or may have done so uncounted.
  deletes           boolean not null default false,
  -- The partitions of the outbox tables, as a JSON list with `OID`, `File`, `Name` and `Parent`. PostgreSQL does not
  -- count the rows of a dropped or truncated partition as deleted. Null if they are not known.
  parts             jsonb,
  -- Whether a partition has ever left `parts`, also through walpost's cleanup. An upgrade sets it, since that is not known.
  dropped           boolean not null default false,
  -- The `quarantine.id` of each event that the relay is publishing. Marking the events' own rows would write their
  -- payloads again.
  releasing         bigint[] not null default '{}',
  -- The topic template. After a change, it is followed by the previous template and the time of the change.
  topic             text[] not null default '{}',
  -- Where an interrupted initial snapshot resumes, and the ranges of Kafka offsets that it has filled. Null
  -- once the stream has passed the snapshot.
  snapshot_progress jsonb,
  -- The position for which the offsets are exact: no event before it has a record at or after them, and the
  -- slot has passed no event after it. Null if they are not exact. It counts only while it equals `lsn`.
  exact_lsn         pg_lsn,
  -- The `epoch` in which `exact_lsn` was written. In any other epoch, `exact_lsn` is ignored.
  exact_epoch       bigint
) with (fillfactor = 50);

-- checkpoint_offset has one row for each Kafka partition that a slot's relays may have written to. Its offsets tell a
-- deduplication scan where to start.
create table if not exists walpost.checkpoint_offset (
  -- The slot, as in `checkpoint`.
  slot         text not null,
  -- The Kafka topic.
  topic        text not null,
  -- The partition's number.
  partition    integer not null,
  -- Every record of this slot below this offset is at or below `checkpoint.lsn`.
  log_offset   bigint not null,
  -- The records of all transactions from `checkpoint.published_before` on are at or after this offset.
  older_offset bigint,
  -- The next value of `older_offset`. It takes effect when `checkpoint.published_before` reaches `checkpoint.newer_before`.
  newer_offset bigint,
  -- The partition's end before the slot's first write to it.
  first_offset bigint,
  -- The Kafka cluster's id, a space, and the topic's id, to detect a recreated topic. Null until the topic has
  -- records, and after a loss has been recorded as a gap.
  topic_id     text,
  -- The offset and the producer id of the slot's last record below `log_offset`, to detect a partition that
  -- has lost records and grown again. The third number is the `log_offset` for which that holds.
  last_write   bigint[],
  primary key (slot, topic, partition)
) with (fillfactor = 50);

-- gap has one row for each range of events that may be missing in Kafka. Closed gaps stay as a record.
create table if not exists walpost.gap (
  -- The number that `recover --gap` takes.
  id                bigint generated always as identity primary key,
  -- The slot, as in `checkpoint`.
  slot              text not null,
  -- Everything up to this position is published.
  from_lsn          pg_lsn not null,
  -- Where the stream resumes. Null while it does not, as without a slot.
  to_lsn            pg_lsn,
  -- The cause as a code, such as `slot_lost`.
  reason            text not null,
  -- The cause as a sentence for people.
  description       text not null default '',
  -- For `another_kafka`, the id of the cluster that has the earlier events.
  kafka_before      text,
  -- For `another_kafka`, the id of the cluster that the relay has found instead.
  kafka_after       text,
  -- The affected tables, each as `OID schema.name`. The OID is `0` if another table had that name for a while, and
  -- `00` if the table has come from a dump since.
  tables            text[] not null default '{}',
  -- What older transactions wrote is not missing. Null if rows of any age may be.
  published_before  xid8,
  -- Where a backfill starts its deduplication scan, as a JSON list with `Topic`, `Number` and `Offset`. For
  -- `kafka_lost`, it lists the partitions that lost records.
  offsets           jsonb,
  -- Whether a `publication_changed` gap concerns only `tables`.
  only_tables       boolean not null default false,
  -- Whether it concerns only the partition that follows its outbox in `tables`.
  only_partition    boolean not null default false,
  -- Whether its tables were created while the slot was in use, so that none of their rows is published.
  new_tables        boolean not null default false,
  -- Whether only an operator may request a backfill.
  manual            boolean not null default false,
  -- When the pending backfill was requested, or null if none is pending.
  requested_at      timestamptz,
  -- Whether an operator has requested a backfill.
  asked             boolean not null default false,
  -- Whether the operator chose all rows, with `--from all`.
  wanted_all        boolean not null default false,
  -- The time from which the operator chose the rows, or null.
  wanted_from       timestamptz,
  -- When a backfill last ended, or null.
  backfill_at       timestamptz,
  -- How it ended, or null if it does not count any more: `proven`, `declared`, `unproven`, `awaits_transaction`, `doubtful`,
  -- `declaration_void`, `needs_replay`, `needs_from` or `failed`.
  backfill_outcome  text,
  -- How many events it published, or null if it failed before it had published what it could.
  backfill_events   bigint,
  -- How many rows it read, or null likewise.
  backfill_rows     bigint,
  -- The time before which it skipped the rows, or null.
  backfill_from     timestamptz,
  -- Why it left the gap open, as a JSON object with `text` and the `steps` of the remedy.
  backfill_error    jsonb,
  -- The position up to which all rows are backfilled while only the proof is missing that none was deleted, or null.
  unproven_to       pg_lsn,
  -- `checkpoint.last_transactions` when the gap began.
  last_transactions jsonb not null default '{}',
  -- `checkpoint.last_rows` when the gap began.
  last_rows         jsonb not null default '{}',
  -- `checkpoint.counted_tables` when the gap began.
  counted_tables    bigint[],
  -- How many rows the backfill has read so far.
  rows_read         bigint not null default 0,
  -- `checkpoint.deleted` when the gap began. A higher count means that an unpublished row may have been deleted.
  deleted           bigint,
  -- `checkpoint.counted_in` when the gap began.
  counted_in        text not null default '',
  -- `checkpoint.deletes` when the gap began. It is also set if rows are deleted while the gap is open.
  deletes           boolean not null default false,
  -- `checkpoint.parts` when the gap began.
  parts             jsonb,
  -- `checkpoint.dropped` when the gap began.
  dropped           boolean not null default false,
  -- When the gap was recorded.
  noted_at          timestamptz not null default now(),
  -- When it was closed. Null while it is open.
  closed_at         timestamptz,
  -- The role that closed it.
  closed_by         text,
  -- How it was closed: `proven`, `declared` or `confirmed` after a backfill, or else `given_up`, `other_slot` or `other_database`.
  closed_as         text,
  -- The proof, the operator's reason or the other slot, for people.
  closed_note       text
);

-- quarantine has the events that Kafka does not accept yet. The slot has passed them, so this may be their only copy,
-- and triggers refuse to delete an open one. A published event stays for up to a week without its value, because an older
-- slot position can bring it again. Events that an operator has discarded or replaced stay for ever.
create table if not exists walpost.quarantine (
  -- The event's place in the order of publishing. An event that has to follow a later arrival gets a new id.
  id             bigint generated always as identity primary key,
  -- The first id of an event that got a new one. Commands identify an event by `coalesce(number, id)`.
  number         bigint,
  -- The slot, as in `checkpoint`.
  slot           text not null,
  -- `refused`, `behind` (blocked by an older event of its key) or `topic` (its topic accepts nothing) while the event
  -- is open, and then `published` or `discarded`.
  state          text not null,
  -- The commit position of the event's transaction. `0/0` if the event was read from the table, or if its position
  -- belongs to another server.
  commit_lsn     pg_lsn not null,
  -- The event's place in its transaction. Without a position, it only tells equal events apart.
  ordinal        bigint not null,
  -- A hash of the event's content, which identifies an event without a position.
  digest         uuid not null,
  -- Why the event was refused, as a code. Empty if it is only blocked.
  reason         text not null,
  -- The refusal as a JSON object with its `code`, its `text` and the `steps` of the remedy, or null.
  refusal        jsonb,
  -- What kept the last retry from sending the event, in the same form, or null if it was sent.
  obstacle       jsonb,
  -- The event's id.
  event_id       text not null,
  -- The outbox table. Empty for a logical message.
  source_table   text not null,
  -- The record's topic. Empty if the row yields none.
  topic          text not null,
  -- The record's partition. It is -1 if the key decides, and lower for a record without a key and without an order.
  partition      integer not null,
  -- The record's key.
  key            bytea,
  -- The record's value, or the row as JSON if `is_row` is set. Null for a tombstone, for a value that is kept by
  -- reference, and after publishing, unless an operator replaced the event or retried it after a discard.
  value          bytea,
  -- Whether the row could not be turned into a record.
  is_row         boolean not null,
  -- The record's headers, as a JSON list with `name` or `name_base64`, and `text` or `base64`.
  headers        jsonb not null,
  -- The record's timestamp.
  record_time    timestamptz not null,
  -- When the event was committed, or read from the table. It equals `record_time` exactly if the application did not
  -- choose that time. If the application chose the commit time, 1 microsecond is added here to tell the cases apart.
  committed_at   timestamptz,
  -- When the event was quarantined.
  noted_at       timestamptz not null default now(),
  -- How often the relay has tried it.
  attempts       integer not null default 1,
  -- When the relay tries it again. An operator's retry stores 1970, to go first. Null if the event waits for an
  -- operator, for its topic or for another event.
  retry_at       timestamptz,
  -- When it was published or discarded.
  resolved_at    timestamptz,
  -- The role of the operator who replaced or discarded the event, or retried it after a discard.
  resolved_by    text,
  -- The operator's reason, or how the relay resolved the event.
  resolved_because text,
  -- The length of a value that is kept by reference, which means that it stays in the outbox table.
  value_bytes    integer,
  -- The SHA-256 of that value. A row counts as the event only if it yields the same bytes.
  value_sha256   bytea,
  unique (slot, commit_lsn, ordinal, digest)
);

-- quarantine_keys finds the open events of a key, in order.
create index if not exists quarantine_keys on walpost.quarantine (slot, topic, coalesce(sha256(key), ''), id) where state in ('refused', 'behind');

-- quarantine_topics finds the events that wait for a topic, in order.
create index if not exists quarantine_topics on walpost.quarantine (slot, topic, id) where state = 'topic';

-- quarantine_due finds the events that are due for a retry, which the relay does twice a second.
create index if not exists quarantine_due on walpost.quarantine (slot, retry_at) where retry_at is not null;

-- quarantine_part has the rows that are too large to be events, in pieces, so that nothing has to hold one in memory.
-- It also stages large values on their way into `quarantine`.
create table if not exists walpost.quarantine_part (
  -- The slot, as in `checkpoint`.
  slot       text not null,
  -- The event's `quarantine.commit_lsn`.
  commit_lsn pg_lsn not null,
  -- The event's `quarantine.ordinal`. A staged value has the negative of its place in the batch.
  ordinal    bigint not null,
  -- The piece's place in the row or value.
  number     integer not null,
  -- The piece.
  data       bytea not null,
  primary key (slot, commit_lsn, ordinal, number)
);

-- keep_unpublished refuses to remove open events from `quarantine`: the slot cannot bring them again, and no gap would
-- report the loss.
create or replace function walpost.keep_unpublished() returns trigger language plpgsql as $$
begin
  if tg_op = 'TRUNCATE' and not exists (select from walpost.quarantine where state in ('refused', 'behind', 'topic')) then
    return null;
  end if;
  raise exception 'walpost.quarantine has events that are not published yet, and that nobody else keeps' using errcode = 'restrict_violation',
    hint = '"walpost quarantine list" shows them; "walpost quarantine retry" publishes them, "walpost quarantine discard" gives them up';
end $$;

-- keep_truncated calls `keep_unpublished` for `TRUNCATE`.
create or replace trigger keep_truncated before truncate on walpost.quarantine
  for each statement execute function walpost.keep_unpublished();

-- keep_deleted calls `keep_unpublished` for `DELETE`, except in walpost's own sessions.
create or replace trigger keep_deleted before delete on walpost.quarantine
  for each row when (old.state in ('refused', 'behind', 'topic') and current_setting('application_name') not like 'walpost/%') execute function walpost.keep_unpublished();

-- operator_log has two rows for each command that changes something: one before it acts, and one with its outcome.
-- Relays record their routing here, under the command `walpost run`. Under the run `start`, `init` records the LSN and
-- transaction id at which a slot or cursor begins beside others of the same tables.
-- No role needs to update or delete a row.
create table if not exists walpost.operator_log (
  -- The order of the entries.
  id        bigint generated always as identity primary key,
  -- The id that both rows of a command share, or the relay's instance.
  run       text not null,
  -- When the row was written, by the server's clock.
  at        timestamptz not null default now(),
  -- The slot, as in `checkpoint`.
  slot      text not null,
  -- The role that wrote the row.
  role      text not null default session_user,
  -- The user and host as the command reports them, followed by the address that the server saw.
  operator  text not null,
  -- The command, such as `walpost recover`.
  command   text not null,
  -- Its arguments. For a relay, the routing settings that changed, as alternating names and values.
  arguments text[] not null,
  -- The operator's reason.
  reason    text not null,
  -- What the command announced. For a relay, the descriptions of the routing changes.
  plan      text[] not null,
  -- The result. Null in the row that precedes the action.
  outcome   text
);

-- sign_operation makes the server supply the time, role and address of a log entry, whatever was inserted.
create or replace function walpost.sign_operation() returns trigger language plpgsql set search_path = pg_catalog, pg_temp as $$
begin
  new.at := clock_timestamp();
  new.role := session_user;
  new.operator := new.operator || ' from ' || coalesce(host(inet_client_addr()), 'the server');
  return new;
end $$;

-- sign_operation calls the function of that name for each new entry.
create or replace trigger sign_operation before insert on walpost.operator_log for each row execute function walpost.sign_operation();

-- maintenance has the latest maintenance window of each slot.
create table if not exists walpost.maintenance (
  -- The slot, as in `checkpoint`.
  slot       text primary key,
  -- When the window began.
  started_at timestamptz not null default now(),
  -- When it ends.
  until      timestamptz not null,
  -- The operator's reason.
  reason     text not null,
  -- The operator.
  started_by text not null
);

-- replay has the progress of each run of `walpost replay`, so that an interrupted one can resume.
create table if not exists walpost.replay (
  -- The run's name, which its records carry too.
  run         text primary key,
  -- The slot, as in `checkpoint`.
  slot        text not null,
  -- The command's filters.
  selection   jsonb not null,
  -- How many events it has published.
  events      bigint not null,
  -- The table that it is reading.
  at_table    text not null,
  -- The last row of that table that it has finished.
  at_place    text not null,
  -- When the run began.
  started_at  timestamptz not null default now(),
  -- When it last saved its progress.
  updated_at  timestamptz not null default now(),
  -- When it finished. Null until then.
  finished_at timestamptz
);

-- kafka_only lists the events that Kafka has and the database has lost in a failover or restore.
create table if not exists walpost.kafka_only (
  -- The slot, as in `checkpoint`.
  slot        text not null,
  -- The record's topic.
  topic       text not null,
  -- The record's partition.
  partition   integer not null,
  -- The record's offset.
  log_offset  bigint not null,
  -- 1, or the number of further events from this offset on that are not listed singly. 0 for a topic that was not
  -- compared. A row with 0 and an empty `topic` describes a restored checkpoint in `key` and `record_time`, until the relay has
  -- compared the newer topics.
  events      bigint not null,
  -- The event's id. Empty in a row that stands for further events.
  event_id    text not null,
  -- The aggregate's id.
  key         text not null,
  -- The record's timestamp.
  record_time timestamptz not null,
  -- Whether the event has yet to be compared with the outbox table.
  uncertain   boolean not null,
  -- When the event was listed.
  noted_at    timestamptz not null default now(),
  -- When an operator closed the entry. Null while it is open.
  closed_at   timestamptz,
  -- The operator's role.
  closed_by   text,
  -- The operator's reason.
  closed_because text,
  -- The aggregate's version. Null or 0 if it has none.
  version     bigint,
  primary key (slot, topic, partition, log_offset)
);

-- cleaned is the ledger of the outbox rows that walpost has deleted. With it, `verify` can still compare Kafka with
-- what was committed.
create table if not exists walpost.cleaned (
  -- The outbox table.
  source_table text not null,
  -- The hour of the event ids, if they contain a time as UUIDv7 does. All other ids share the line `-infinity`.
  slice        timestamptz not null,
  -- How many rows were deleted.
  events       bigint not null,
  -- The sum of the hashes of their ids.
  id_sum       bigint not null,
  -- The exclusive or of those hashes.
  id_xor       bigint not null,
  -- How many of the rows are in PostgreSQL's count of deleted rows.
  counted      bigint not null,
  -- The time of the oldest id, or of the oldest row if the ids contain none.
  oldest       timestamptz not null,
  -- The time of the newest one.
  newest       timestamptz not null,
  -- When the line last changed.
  last_at      timestamptz not null default now(),
  -- The OIDs of partitions that cleanup has dropped, while a checkpoint or an open gap still lists them.
  dropped      bigint[] not null default '{}',
  primary key (source_table, slice)
);

-- hold has the legal holds, which keep cleanup from deleting rows.
create table if not exists walpost.hold (
  -- The number that `hold remove` takes.
  id             bigint primary key,
  -- The tenant, or null for any.
  tenant_id      text,
  -- The aggregate type, or null for any.
  aggregate_type text,
  -- The aggregate's id, or null for any.
  aggregate_id   text,
  -- When the hold expires. Null if it lasts until it is removed.
  until          timestamptz,
  -- The operator's reason.
  reason         text not null,
  -- The operator.
  held_by        text not null,
  -- When the hold was added.
  held_at        timestamptz not null default now(),
  check (tenant_id is not null or aggregate_type is not null)
);

-- readers tracks how far other tools have read from their own slots, so that cleanup keeps the rows that they may need.
create table if not exists walpost.readers (
  -- The slot of the relay whose cleanup uses the row.
  slot             text primary key,
  -- All other tools have confirmed what older transactions wrote.
  confirmed_before xid8,
  -- The next value of `confirmed_before`: all older transactions had ended when the WAL ended at `next_lsn`.
  next_before      xid8 not null,
  -- The position that the other slots must reach before `next_before` takes effect.
  next_lsn         pg_lsn not null
);
