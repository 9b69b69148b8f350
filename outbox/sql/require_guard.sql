  if exists (select from unnest({outbox names}) o
              where not exists (select from pg_trigger where tgrelid = o and tgname = '{note}' and tgenabled in ('O', 'A'))) then
    raise 'the outbox lacks the trigger {note}'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Run all statements again, in order.';
  end if;
  -- A session with a dump's settings is waived, because pg_restore --jobs creates triggers before all partitions are loaded.
  create constraint trigger walpost_require_event after insert or delete on {table}
    deferrable initially deferred for each row
    when ((current_setting('walpost.require_event', true) ~* '^(off|false|no|0)$') is not true
          and (current_setting('check_function_bodies') <> 'off' or current_setting('search_path') <> ''))
    execute function {function}({arguments});
  -- With this list, walpost check distinguishes a missing trigger from a dropped column.
  execute format('comment on trigger walpost_require_event on %s is %L', {table name}::regclass, to_json({column names}));
  -- Each column has its own trigger, because DROP COLUMN ... CASCADE drops every trigger that uses the column.
  -- record_image_ne implements the operator *<>, whose dump between row constructors cannot be restored.
  for item in select '_' || nullif(row_number() over (order by attnum), 1) as suffix,
                     format('row(old.%1$I), row(new.%1$I)', attname) as compared
                from pg_attribute where attrelid = {table name}::regclass and attname = any ({column names})
              union all select null, 'old.*, new.*' where cardinality({column names}) = 0 loop
    execute format($$
      create constraint trigger walpost_require_event_update%s after update on %s
        deferrable initially deferred for each row
        when (pg_catalog.record_image_ne(%s)
              and (current_setting('walpost.require_event', true) ~* '^(off|false|no|0)$') is not true)
        execute function %s(%s)$$,
      item.suffix, {table name}::regclass, item.compared, {function name}::regprocedure::regproc, {arguments text});
  end loop;
