  if exists (select from unnest({outbox names}) o
              where not exists (select from pg_trigger where tgrelid = o and tgname = '{note}' and tgenabled in ('O', 'A'))) then
    raise 'the outbox lacks the trigger {note}'
      using errcode = 'object_not_in_prerequisite_state', hint = 'Run all statements again, in order.';
  end if;
  drop trigger if exists walpost_require_event on {table};
  drop trigger if exists walpost_require_event_update on {table};
  create constraint trigger walpost_require_event after insert or delete on {table}
    deferrable initially deferred for each row
    when ((current_setting('walpost.require_event', true) ~* '^(off|false|no|0)$') is not true)
    execute function {function}({arguments});
  create constraint trigger walpost_require_event_update after update on {table}
    deferrable initially deferred for each row
    when ((current_setting('walpost.require_event', true) ~* '^(off|false|no|0)$') is not true
          and pg_catalog.record_image_ne({old}, {new}))
    execute function {function}({arguments});
