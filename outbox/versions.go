package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// countVersions advances an aggregate's counter. In a schema of package outboxtest, the schema's name precedes the
// aggregate type, which gives each test its own counters.
const countVersions = `
insert into walpost.aggregate_versions as v (aggregate_type, aggregate_id, version)
values (concat(substring(current_schema()::text from '^outboxtest_[0-9a-f]{16}$'), $1::text), $2, $3)
on conflict (aggregate_type, aggregate_id) do update set version = v.version + excluded.version
returning version - $3 + 1`

// NextVersions reserves n versions for an aggregate that has no version column
// of its own, and gives the first. The counter stays locked until the
// transaction ends, so the versions have no holes, and are in commit order.
func NextVersions(ctx context.Context, tx pgx.Tx, aggregateType, aggregateID string, n int) (first int64, err error) {
	if tx == nil {
		return 0, noTransaction("nil")
	}
	if err := checkReservation(aggregateType, aggregateID, n); err != nil {
		return 0, err
	}
	if err := tx.QueryRow(ctx, countVersions, aggregateType, aggregateID, int64(n)).Scan(&first); err != nil {
		return 0, missing("reserve versions of "+aggregateType+" "+aggregateID, err)
	}
	return first, nil
}

// NextVersionsSQL is NextVersions for the transactions that WriteSQL accepts.
func NextVersionsSQL(ctx context.Context, tx Queryer, aggregateType, aggregateID string, n int) (first int64, err error) {
	if err := checkReservation(aggregateType, aggregateID, n); err != nil {
		return 0, err
	}
	style, err := requireTransaction(ctx, tx)
	if err != nil {
		return 0, err
	}
	first, err = queryInt(ctx, tx, style.rewrite(countVersions), aggregateType, aggregateID, int64(n))
	if err != nil {
		return 0, missing("reserve versions of "+aggregateType+" "+aggregateID, err)
	}
	return first, nil
}

func checkReservation(aggregateType, aggregateID string, n int) error {
	fault := (&Event{AggregateType: aggregateType, AggregateID: aggregateID}).fault(0)
	if n < 1 {
		return fault("Version", fmt.Sprintf("%d versions cannot be reserved", n), "reserve at least 1")
	}
	return (&Event{AggregateType: aggregateType, AggregateID: aggregateID, Type: "-"}).check(time.Time{}, fault)
}

// queryInt returns the single value of a query. ent has no QueryRowContext.
func queryInt(ctx context.Context, tx Queryer, query string, args ...any) (value int64, err error) {
	rows, err := tx.QueryContext(ctx, query, args...)
	if err != nil {
		return 0, err
	}
	if !rows.Next() {
		return 0, cmp.Or(rows.Err(), rows.Close(), sql.ErrNoRows)
	}
	err = rows.Scan(&value)
	return value, cmp.Or(err, rows.Close())
}
