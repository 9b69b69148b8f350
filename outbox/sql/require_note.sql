  -- The function runs under the search_path of the writer, so it qualifies every name.
  -- Its arguments are the setting that notes an event, and for a guard also the mode and the outbox tables.
  create or replace function {function}() returns trigger language plpgsql as $$
  declare
    result pg_catalog.text;
  begin
    if tg_nargs operator(pg_catalog.=) 1 then
      result := pg_catalog.set_config(tg_argv[0], 'on', true);
      return null;
    end if;
    if pg_catalog.current_setting(tg_argv[0], true) operator(pg_catalog.=) 'on' then
      return null;
    end if;
    declare
      warned pg_catalog.text := pg_catalog.concat('walpost.warned_', tg_relid);
      advice pg_catalog.text := 'Write the event in the transaction of the change: not after the commit, on another connection or in autocommit mode. '
        'To waive this for a migration or test fixtures, run before the first change: set local walpost.require_event = off. '
        'If the outbox table was replaced, run walpost require-event again.';
    begin
      if pg_catalog.current_setting(warned, true) operator(pg_catalog.=) 'on' then
        return null;
      end if;
      result := pg_catalog.format('table %I.%I was changed without an event in %s',
        tg_table_schema, tg_table_name, pg_catalog.array_to_string(tg_argv[2:], ' or '));
      if tg_argv[1] operator(pg_catalog.=) 'refuse' then
        raise using message = result, hint = advice, errcode = 'integrity_constraint_violation',
          schema = tg_table_schema, table = tg_table_name, constraint = 'walpost_require_event';
      end if;
      raise warning using message = result, hint = advice;
      result := pg_catalog.set_config(warned, 'on', true);
      return null;
    end;
  end $$;
  alter function {function}() owner to current_user;
  -- Creating a partition needs this privilege, which default privileges may withhold.
  grant execute on function {function}() to public;
  -- If one role owns all of the function's tables, it gets the function too, so that it can change its guards.
  for item in select min(relowner)::regrole as role from pg_class
               where oid = {table name}::regclass or oid = any ({outbox names})
                  or oid in (select tgrelid from pg_trigger where tgfoid = {function name}::regprocedure and tgparentid = 0)
              having count(distinct relowner) = 1 loop
    begin
      execute format('alter function %s owner to %s', {function name}::regprocedure, item.role);
    exception when insufficient_privilege then
      raise notice 'function % stays with role %: %', {function name}, current_user, sqlerrm;
    end;
  end loop;
  if (select bool_and(tgenabled in ('O', 'A')) is not true from pg_trigger
       where tgname = '{note}' and (tgrelid = {outbox name}::regclass or tgrelid in (select relid from pg_partition_tree({outbox name}))))
     or not exists (select from pg_trigger where tgname = '{note}' and tgrelid = {outbox name}::regclass) then
    -- The WHEN condition notes the event and is never true, which saves a call. A stored trigger without the condition calls the function.
    create or replace trigger {note} after insert on {outbox}
      for each row when (pg_catalog.set_config('{setting}', 'on', true) is null)
      execute function {function}('{setting}');
  end if;
