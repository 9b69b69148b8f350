-- These functions cannot be replaced in place, because they have gained an argument or a column. Their callers need no change.
do $$
declare
  superseded regprocedure;
begin
  for superseded in
    select oid from pg_proc
     where pronamespace = (select typnamespace from pg_type where oid = pg_typeof(null::{schema}walpost_event))
       and proname in ('receive_one', 'receive_batch', 'retry_one', 'walpost_decide', 'walpost_receive', 'walpost_lock_next',
                       'walpost_decide_parked', 'walpost_release_up_to', 'walpost_retry', 'walpost_due')
       and proargnames[1] in ('consumer', 'for_consumer', 'e') and not proargnames && '{handlers,has_id,event_type}'
  loop
    execute format('drop function %s', superseded);
  end loop;
end $$;
