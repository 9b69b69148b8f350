package pg

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// fullLimitSQL describes the narrowest connection limit that is reached, with the five largest groups of its
// sessions. The address and state of another role's sessions are null without pg_read_all_stats.
const fullLimitSQL = `
with sessions as (select * from pg_stat_activity where usesysid is not null and datid is not null and pid <> pg_backend_pid()),
limits (rank, owner, most, role_id, database_id) as (
  select 1, 'role ' || quote_ident(rolname), rolconnlimit, oid, null::oid from pg_roles where rolname in (session_user, %s) and not rolsuper
  union all select 2, 'database ' || quote_ident(datname), datconnlimit, null, oid from pg_database where datname = current_database()
  union all select 3, 'the server', current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
                                    - coalesce(current_setting('reserved_connections', true)::int, 0), null, null),
counted as (select rank, owner, most, s.*, count(*) over (partition by owner) as used
              from limits join sessions s on usesysid = coalesce(role_id, usesysid) and datid = coalesce(database_id, datid) where most >= 0),
clients as (select owner, most, count(*) as n,
                   concat(count(*), ' by ', coalesce(nullif(application_name, ''), 'an unnamed application'), ' (role ', usename, ', from ' || host(client_addr),
                          ', idle for up to ' || max(extract(epoch from now() - state_change)::bigint) filter (where state like 'idle%%') || ' s', ')') as client
              from counted where owner = (select owner from counted where used >= most order by rank, owner limit 1)
             group by owner, most, usename, application_name, client_addr order by n desc, client limit 5)
select regexp_replace('the ' || min(most) || ' connections of ' || min(owner) || ' are in use: ' || string_agg(client, ', ' order by n desc, client), '[[:cntrl:]]', '?', 'g')
  from clients`

// FullLimit says whose connections fill the limit of the server, the database, the connection's role or relayRole.
// It is empty if no limit is reached, or if the server does not list its sessions.
func FullLimit(ctx context.Context, conn *pgconn.PgConn, relayRole string) string {
	row, err := ask(ctx, conn, fmt.Sprintf(fullLimitSQL, QuoteLiteral(relayRole)), 1)
	if err != nil || row == nil {
		return ""
	}
	return string(row[0])
}

// FullLimitAfterRefusal is FullLimit for a role that such a limit has refused. It queries on a replication
// connection, which current minor versions count only against max_wal_senders.
func FullLimitAfterRefusal(ctx context.Context, cfg *pgx.ConnConfig, application string) string {
	if IsPooled(cfg) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	conn, err := ConnectReplication(ctx, ReplicationConfig(Expiring(cfg), application))
	if err != nil {
		return ""
	}
	defer func() { _ = conn.Close(ctx) }()
	return FullLimit(ctx, conn, "")
}
