package pg

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
)

// MayReadConsumer is MayRead for the tables of a consumer in a schema. The caller's own query reports a missing table.
func MayReadConsumer(ctx context.Context, conn *pgx.Conn, schema string) error {
	const tablesSQL = `select array(select format('%I.%I', nspname, relname) from pg_class join pg_namespace n on n.oid = relnamespace
 where nspname = $1::name and relname in ('processed_events', 'parked_events', 'consumer_positions', 'consumer_floors', 'consumer_starts')
   and (` + distrustsSQL + `))`
	var tables []string
	if err := conn.QueryRow(ctx, tablesSQL, schema).Scan(&tables); err != nil {
		return Describe(err)
	}
	fix := problem.Do("connect as the consumer's role, or as one that has only SELECT on its tables").
		Or("if you trust the other role with your privileges, add %s=on to the DSN of the consumer's database", trustSetting)
	for _, table := range tables {
		if err := (Work{Table: table, Policies: true, Fix: fix}).Check(ctx, conn); err != nil {
			return err
		}
	}
	return nil
}
