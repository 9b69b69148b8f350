-- Parts of statements that the package exports for other packages' SQL. Those with a capital letter become the
-- constants in constants.go, with their comments.

-- name: Current
-- Current is an SQL condition: the schema has every table and required column, and the index and triggers that a relay needs.
-- ReadSchema reports the version.
(not exists (select from (values {{columns}}) t (name, columns)
              where not columns::name[] <@ array(select attname from pg_attribute where attrelid = to_regclass(t.name) and not attisdropped))
 and to_regclass('walpost.quarantine_due') is not null
 and (select count(*) = 2 from pg_trigger where tgrelid = to_regclass('walpost.quarantine') and tgname in ('keep_truncated', 'keep_deleted')));

-- name: Signed
-- Signed is an SQL condition: the server signs the entries of the operator log. A relay works without that.
exists (select from pg_trigger where tgrelid = to_regclass('walpost.operator_log') and tgname = 'sign_operation');

-- name: Leased
-- Leased is an SQL condition on walpost.poll_cursor: an instance has the lease. A lease lasts 10 seconds, so one that
-- ends much later was taken while the clock was wrong, and is void. That test uses clock_timestamp, because another
-- instance may have renewed its lease since this transaction began.
(lease_until > now() and lease_until <= clock_timestamp() + interval '20 seconds');

-- name: DeletedTopicsSQL
-- DeletedTopicsSQL selects the slot and name of each topic that had records, and that the slot's relay found deleted.
select distinct o.slot, o.topic from walpost.checkpoint c join walpost.checkpoint_offset o using (slot)
 where o.log_offset > 0 and {{stored.DeletedTopic(o.topic)}} = any (c.in_vain);

-- name: AnewSQL
-- AnewSQL completes a WITH statement that inserts a polling cursor under the name "made". If the checkpoint shows an
-- earlier cursor, it records a gap and moves the checkpoint to the new cursor's position. With marks there is no gap,
-- because the marks show what is published. After a dump it clears the publication's fingerprint, so that the table's
-- new OID opens no second gap.
anew as (
  select slot, lsn, (to_hex(made.position >> 32) || '/' || to_hex(made.position & 4294967295))::pg_lsn as begins, made.mark_column,
         array(select case when from_dump then {{stored.DumpedTable(t.name)}} else t.entry end from {{stored.Tables(checkpoint.tables)}} t
                where from_dump or exists (select from pg_class c where c.oid = t.oid) or {{stored.MarkHasTable(publication, t.oid)}}) as tables,
         case when not from_dump then published_before end as published_before, from_dump,
         coalesce('; a relay last ran at ' || to_char(saved_at at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), '') as last
    from made join walpost.checkpoint on slot = made.source and checkpoint.system_identifier in ('', made.system_identifier),
         lateral (select coalesce(written_by::xid <> checkpoint.xmin, false) as from_dump) origin
   where lsn > '0/0' or published_before is not null),
noted as (
  insert into walpost.gap (slot, from_lsn, to_lsn, reason, detail, tables, published_before)
  select slot, lsn, begins, 'slot_moved', 'the cursor was recreated, and skips the events that were pending for the old one' || last, tables, published_before
    from anew where mark_column = '')
update walpost.checkpoint set lsn = anew.begins, publication = case when anew.from_dump and anew.mark_column = '' then '' else publication end,
       written_by = case when written_by::xid = checkpoint.xmin then pg_current_xact_id() end
  from anew where checkpoint.slot = anew.slot and checkpoint.lsn > '0/0';

-- name: sequenceBehind
-- sequenceBehind is a condition: the next row of a table would get an id that is taken.
case when has_sequence_privilege(pg_get_serial_sequence('{{table}}', 'id'), 'usage, select')
       then (select coalesce(max(id) > coalesce(pg_sequence_last_value(pg_get_serial_sequence('{{table}}', 'id')::regclass), 0), false) from {{table}})
       else false end;
