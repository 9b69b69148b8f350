  -- Drop the triggers and the function that no guard uses.
  for item in select tgname, tgrelid::regclass, tgfoid from pg_trigger n
               where tgname ~ '^walpost_event_[0-9a-f]{12}$' and tgparentid = 0
                 and (tgfoid = to_regprocedure({function name}) or tgrelid = to_regclass({outbox name}))
                 and not exists (select from pg_trigger g where g.tgnargs > 1 and position(n.tgargs in g.tgargs) = 1) loop
    execute format('drop trigger %I on %s', item.tgname, item.tgrelid);
    -- A renamed outbox still has the function of its former name.
    if not exists (select from pg_trigger where tgfoid = item.tgfoid) then
      execute format('drop function %s', item.tgfoid::regprocedure);
    end if;
  end loop;
  if not exists (select from pg_trigger where tgfoid = to_regprocedure({function name})) then
    drop function if exists {function}();
  end if;
