-- The roles that may call receive_record may call the internal functions, and those that were added after it.
do $$
declare
  statement text;
begin
  for statement in
    select format('grant execute on function %s to %s', other.oid::regprocedure, case grantee when 0 then 'public' else grantee::regrole::text end)
      from pg_proc model join pg_proc other using (pronamespace, proowner, prokind), aclexplode(coalesce(model.proacl, acldefault('f', model.proowner)))
     where model.proname = 'receive_record' and model.prorettype = pg_typeof(null::{schema}walpost_event) and other.proacl is not null
       and (starts_with(other.proname, 'walpost_')
            or other.proname in ('retry_events', 'skip_event', 'open_partition', 'receive_next', 'check_bookmark',
                                 'try_open_partition', 'receive_one', 'retry_one', 'receive_batch', 'store_handlers'))
  loop
    execute statement;
  end loop;
end $$;

-- The roles that may read parked_events may read the views.
do $$
declare
  reader text;
begin
  for reader in
    select case grantee when 0 then 'public' else grantee::regrole::text end
      from pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
     where reltype = pg_typeof(null::{schema}parked_events) and privilege_type = 'SELECT'
  loop
    execute format('grant select on %s, %s to %s', pg_typeof(null::{schema}consumer_health), pg_typeof(null::{schema}consumer_failures), reader);
  end loop;
end $$;
