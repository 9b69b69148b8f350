  -- An unknown table is an error, unless a dropped one has left the trigger on the outbox unused.
  if not exists (select from pg_trigger n where tgfoid = to_regprocedure({function name}) and tgnargs = 1
                    and not exists (select from pg_trigger g where g.tgnargs > 1 and position(n.tgargs in g.tgargs) = 1)) then
    perform {table name}::regclass;
  end if;
