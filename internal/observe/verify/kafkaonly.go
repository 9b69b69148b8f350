package verify

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/retention"
)

// lostRecord is the record of an event that the database has lost, as in a failover. Neither a row nor the ledger has it.
type lostRecord struct {
	position
	id uint64
}

// readLostRecords returns all records that the relay has noted as certainly lost.
func readLostRecords(ctx context.Context, conn *pgx.Conn, slotName string) (map[lostRecord]bool, error) {
	lost := make(map[lostRecord]bool)
	var at position
	var id string
	rows, _ := conn.Query(ctx, `select topic, partition, log_offset, event_id from walpost.kafka_only where slot = $1 and not uncertain`, slotName)
	return lost, eachOptionalRow(rows, []any{&at.Topic, &at.Number, &at.offset, &id}, func() {
		lost[lostRecord{at, retention.Hash([]byte(id))}] = true
	})
}

// readKafkaOnly returns the noted records with the given ids, and whether the relay was certain of each. They are keyed
// by position, because a sequence may have given their ids to other events since.
func readKafkaOnly(ctx context.Context, conn *pgx.Conn, slotName string, ids []string) (map[position]bool, error) {
	certain := make(map[position]bool)
	var at position
	var uncertain bool
	rows, _ := conn.Query(ctx, `select topic, partition, log_offset, uncertain from walpost.kafka_only where slot = $1 and event_id = any ($2)`, slotName, ids)
	return certain, eachOptionalRow(rows, []any{&at.Topic, &at.Number, &at.offset, &uncertain}, func() { certain[at] = !uncertain })
}

// eachOptionalRow is pgx.ForEachRow for one of the relay's tables, which counts as empty if it does not exist.
func eachOptionalRow(rows pgx.Rows, scans []any, visit func()) error {
	_, err := pgx.ForEachRow(rows, scans, func() error {
		visit()
		return nil
	})
	if err != nil && !pg.IsMissingTable(err) {
		return pg.Describe(err)
	}
	return nil
}
