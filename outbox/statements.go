package outbox

import (
	"strconv"
	"strings"
)

// statements are a consumer's frequent statements, with the schema filled in.
type statements struct {
	claimBoth, claimVersion, claimID, claimUnordered string
	state, versionedState, peek, park, typeState     string
	// fill turns any other template into a statement.
	fill func(string) string
}

// A connection keeps its plans, so a sequential scan that was chosen while parked_events was nearly empty would later
// read every parked event. The statements between these two clauses are therefore planned without sequential scans.
// Each claim has the first clause, and the state query that follows it has the second, so handlers keep their own setting.
const (
	disableScansSQL = `
 where case when set_config('walpost.enable_seqscan', current_setting('enable_seqscan'), true) is not null
       then set_config('enable_seqscan', 'off', true) is not null end`
	restoreScansSQL = `
 where set_config('enable_seqscan', current_setting('walpost.enable_seqscan'), true) is not null`
)

// A claim is one statement that stores the event's id and advances its aggregate's position. It returns whether the id
// was new, whether the position advanced, and whether the aggregate was unknown. For a duplicate it writes
// nothing. A second transaction with the same event waits in the claim until the first one ends.
const (
	insertIDSQL = `with claimed as (
  insert into {schema}processed_events (consumer, event_id) values ($1, $2::uuid)
  on conflict (consumer, event_id) do nothing returning 1)`
	skipIDSQL  = `with claimed as (select where $2::uuid is not null)`
	advanceSQL = `, moved as (
  insert into {schema}consumer_positions as p (consumer, aggregate_type, aggregate_id, version)
  select $1, $3::text, $4::text, $5::bigint from claimed
   where {first_any} or $5::bigint = 1 or exists (
         select from {schema}consumer_positions where consumer = $1 and aggregate_type = $3 and aggregate_id = $4)
  on conflict (consumer, aggregate_type, aggregate_id) do update
     set version = excluded.version, updated_at = now() where p.version = excluded.version - 1
  returning xmax = 0 as fresh)
select exists (select from claimed), exists (select from moved), exists (select from moved where fresh)`
	claimIDSQL = insertIDSQL + ` select exists (select from claimed), false, true`

	// claimUnorderedSQL is the claim under IgnoreVersions. It keeps an existing position current, in case the policy
	// is changed back. With FirstOne it also creates one, because an aggregate without a position counts as new.
	claimUnorderedSQL = insertIDSQL + `, passed as (
  insert into {schema}consumer_positions as p (consumer, aggregate_type, aggregate_id, version)
  select $1, $3::text, $4::text, $5::bigint from claimed
   where $6::boolean and $5::bigint = 1 or exists (
         select from {schema}consumer_positions where consumer = $1 and aggregate_type = $3 and aggregate_id = $4)
  on conflict (consumer, aggregate_type, aggregate_id) do update
     set version = excluded.version, updated_at = now() where p.version < excluded.version)
select exists (select from claimed), false, true`

	// stateColumns are the aggregate's version, when its first other event was parked, and why the event itself is parked.
	stateColumns = `
  (select version from {schema}consumer_positions where consumer = $1 and aggregate_type = $3 and aggregate_id = $4),
  (select parked_at from {schema}parked_events where consumer = $1 and aggregate_type = $3 and aggregate_id = $4
      and resolved_at is null and event_id <> $2::uuid and reason <> 'too_old' order by aggregate_version, seq limit 1),
  coalesce((select reason from {schema}parked_events` + whereUnresolved + `), '')`

	// earliestUnversionedSQL returns whether the aggregate's earliest parked event, other than the event itself, has no version.
	earliestUnversionedSQL = `select aggregate_version is null from {schema}parked_events where consumer = $1 and aggregate_type = $3 and aggregate_id = $4
      and resolved_at is null and event_id <> $2::uuid and reason <> 'too_old' order by seq limit 1`

	// stateSQL reads the state of an event and its aggregate. It is a separate statement, so that it sees what was committed
	// while the claim waited. The floor is also checked by the clock, which is the same in every isolation level.
	stateSQL = `select` + stateColumns + `,
  current_setting('transaction_isolation') <> 'read committed',
  coalesce($5::timestamptz, '-infinity') < greatest(
      case when $6::float8 > 0 then clock_timestamp() - make_interval(secs => $6::float8) end,
      (select floor from {schema}consumer_floors where consumer = $1), '-infinity')`

	// versionedStateSQL is stateSQL for an event whose version counts. Only a sweep of positions makes such an event
	// too old. The last columns are true if a sweep may have deleted its id, and if the earliest parked event has no version.
	versionedStateSQL = `select` + stateColumns + `,
  current_setting('transaction_isolation') <> 'read committed',
  coalesce($5::timestamptz, '-infinity') < coalesce(f.positions, '-infinity'),
  coalesce($5::timestamptz, '-infinity') < coalesce(f.floor, '-infinity'),
  (` + earliestUnversionedSQL + `) is true
  from (select) one left join {schema}consumer_floors f on f.consumer = $1`

	// peekSQL reads whether the id is stored, the state, and whether a sweep may have deleted the id.
	peekSQL = `select exists (select from {schema}processed_events where consumer = $1 and event_id = $2::uuid),` + stateColumns + `,
  exists (select from {schema}consumer_floors where consumer = $1 and floor > coalesce($5::timestamptz, '-infinity'))`

	unclaimSQL = `delete from {schema}processed_events where consumer = $1 and event_id = $2::uuid`
)

// newStatements fills in the templates. A consumer that ignores versions sees its parked events without them.
func newStatements(schema string, o *ConsumerOptions) statements {
	version := "aggregate_version"
	if o.Versions == IgnoreVersions {
		version = "null::bigint"
	}
	firstAny := strconv.FormatBool(o.FirstVersion == FirstAny) // a constant lets the planner drop a subquery
	fill := strings.NewReplacer("{schema}", schema, "{parked}", parkedColumns, "{version}", version, "{first_any}", firstAny).Replace
	return statements{
		claimBoth:      fill(insertIDSQL + advanceSQL + disableScansSQL),
		claimVersion:   fill(skipIDSQL + advanceSQL + disableScansSQL),
		claimID:        fill(claimIDSQL + disableScansSQL),
		claimUnordered: fill(claimUnorderedSQL + disableScansSQL),
		state:          fill(stateSQL + restoreScansSQL),
		versionedState: fill(versionedStateSQL + restoreScansSQL),
		peek:           fill(peekSQL),
		typeState:      fill(typeStateSQL),
		park:           fill(insertParkedSQL),
		fill:           fill,
	}
}
