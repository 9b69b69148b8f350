  for item in select tgname, tgrelid::regclass from pg_trigger
               where tgrelid = to_regclass({table name}) and tgname ~ '^walpost_require_event(_update(_[0-9]+)?)?$' loop
    execute format('drop trigger %I on %s', item.tgname, item.tgrelid);
  end loop;
