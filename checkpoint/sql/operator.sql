-- name: logOperation
-- logOperation appends an entry to the operator log.
insert into walpost.operator_log (run, slot, operator, command, arguments, reason, plan, outcome)
values (@run, @slot, @operator, @command, @arguments, @reason, @plan, nullif(@outcome, ''));

-- name: startMaintenance
-- startMaintenance opens a maintenance window, or gives the open one a new end.
insert into walpost.maintenance as m (slot, until, reason, started_by) values (@slot, now() + @seconds * interval '1 second', @reason, @by)
on conflict (slot) do update set until = excluded.until, reason = excluded.reason, started_by = excluded.started_by,
       started_at = case when m.until > now() then m.started_at else now() end;

-- name: stopMaintenance
-- stopMaintenance ends the open window.
update walpost.maintenance set until = now() where slot = @slot and until > now();

-- name: readMaintenance
-- readMaintenance returns the open window.
select started_at as since, until, extract(epoch from until - now())::float8 as seconds_left, reason, started_by as by
  from walpost.maintenance where slot = @slot and until > now();

-- name: saveReplay
-- saveReplay stores a replay's progress.
insert into walpost.replay (run, slot, selection, events, at_table, at_place, finished_at)
values (@run, @slot, @selection::jsonb, @events, @table, @place, case when @finished::boolean then now() end)
on conflict (run) do update set events = excluded.events, at_table = excluded.at_table, at_place = excluded.at_place,
       updated_at = now(), finished_at = excluded.finished_at;

-- name: loadReplay
-- loadReplay returns a replay's progress.
select run, slot, selection, events, at_table as table, at_place as place, finished_at is not null as finished
  from walpost.replay where slot = @slot and run = @run;

-- name: listSavedReplays
-- listSavedReplays returns the names of the replays that have saved their progress.
select run from walpost.replay;

-- name: listLoggedReplays
-- listLoggedReplays returns the names of the replays in the operator log.
select run from walpost.operator_log where command = 'walpost replay';
