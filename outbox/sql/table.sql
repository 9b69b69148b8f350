create table {table} (
  seq               bigint generated always as identity,
  event_id          uuid primary key,
  aggregate_type    text not null,
  aggregate_id      text not null,
  aggregate_version bigint,
  event_type        text not null,
  schema_version    integer not null default 1,
  payload           {payload} not null,
  occurred_at       timestamptz not null,
  created_at        timestamptz not null default now(),
  tenant_id         text,
  traceparent       text,
  tracestate        text,
  headers           jsonb,
  check (length(aggregate_type) <= 200 and aggregate_type ~ '^[A-Za-z0-9._-]+$'),
  check (octet_length(aggregate_id) between 1 and 1024),
  check (aggregate_version between 1 and 9223372036854775806),
  check (length(event_type) between 1 and 255),
  check (length(tenant_id) <= 255 and length(traceparent) <= 512 and length(tracestate) <= 512),
  check (isfinite(created_at)),
  check (occurred_at between '1970-01-01 00:00:00+00' and created_at + interval '1 day'),
  check (jsonb_typeof(headers) = 'object' and not jsonb_path_exists(headers, '$.** ? (@ >= 1e1000 || @ <= -1e1000).double()') and pg_column_size(headers || '{}') <= 65536 and octet_length(headers::text) <= 1000000 and headers - '{id,aggregate_type,event_type,schema_version,aggregate_version,occurred_at,traceparent,tracestate,tenant_id,tenantId,tenant,aggregateVersion,aggregateversion}'::text[] = headers and not jsonb_path_exists(headers, '$.keyvalue().key ? (@ starts with "walpost-" || @ starts with "ce_")')),
  check ({bound}),
  constraint walpost_utf8 check (getdatabaseencoding() in ('UTF8', 'SQL_ASCII') or convert_to(concat(aggregate_id, event_type, payload, tenant_id, traceparent, tracestate, headers), 'UTF8') is not null)
);

create index on {table} using brin (created_at);

create unique index {versions} on {table} (aggregate_type, aggregate_id, aggregate_version) where aggregate_version is not null;

create trigger walpost_append_only before update on {table} for each row execute function walpost.append_only();

create trigger walpost_append_only_truncate before truncate on {table} for each statement execute function walpost.append_only();

alter table {table} enable always trigger walpost_append_only;

alter table {table} enable always trigger walpost_append_only_truncate;
