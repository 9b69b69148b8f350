alter table {schema}parked_events add column if not exists next_attempt_at timestamptz not null default now() + interval '1 minute';

{note later};

create table if not exists {schema}consumer_groups (
  consumer    text primary key,
  kafka_group text not null,
  since       timestamptz not null default now()
);

{revoke later};
