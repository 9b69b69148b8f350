  if (select relkind not in ('r', 'p') from pg_class where oid = {table name}::regclass) then
    raise '% is not a table', {table name}::regclass
      using errcode = 'wrong_object_type', hint = 'Name the table that stores the rows.';
  end if;
  if exists (select from unnest({outbox names}) o
              where coalesce(pg_partition_root(o), o) in ({table name}::regclass, pg_partition_root({table name})))
     or (select relnamespace = to_regnamespace('walpost') from pg_class where oid = {table name}::regclass) then
    raise '% is the outbox, or one of walpost''s tables', {table name}::regclass
      using errcode = 'wrong_object_type', hint = 'Name the table whose changes the events describe.';
  end if;
  for item in select unnest({column names}) as name
              except select attname::text from pg_attribute where attrelid = {table name}::regclass and attnum > 0 loop
    raise 'column "%" of table % does not exist', item.name, {table name}::regclass
      using errcode = 'undefined_column', hint = 'Column names are case-sensitive.';
  end loop;
