create or replace function {function}() returns trigger language plpgsql stable as $$
declare
  violated pg_catalog.text;
  required pg_catalog.name;
  missing boolean;
begin
  -- The rules run under the writer's search_path, so they qualify every name.
  <<rules>> begin{tests}
    return new;
  end;
  perform pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true); -- the error undoes this
  -- PostgreSQL reports a NOT NULL violation before a check violation.
  for required in select attname from pg_attribute where attrelid = tg_relid and attnum > 0 and attnotnull and attgenerated = '' order by attnum loop
    execute format('select ($1).%I is null', required) into missing using new;
    if missing then
      raise 'null value in column "%" of relation "%" violates not-null constraint', required, tg_table_name
        using errcode = 'not_null_violation', schema = tg_table_schema, table = tg_table_name, column = required;
    end if;
  end loop;
  raise 'new row for relation "%" violates check constraint "%"', tg_table_name, violated
    using errcode = 'check_violation', schema = tg_table_schema, table = tg_table_name, constraint = violated;
end $$;

alter function {function}() owner to current_user;

create trigger walpost_checks before insert or update on {table} for each row execute function {function}();

alter table {table} enable always trigger walpost_checks;
