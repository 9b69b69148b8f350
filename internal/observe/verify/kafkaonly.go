package verify

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/retention"
)

// lostRecord is that of an event which the database has lost, as by a failover. No row stands for it, and no line of the ledger.
type lostRecord struct {
	dedup.Partition
	offset int64
	id     uint64
}

// readLost reads those that the relay has named. Without deleted rows nothing has to tell the two kinds of records apart.
func (r *comparison) readLost(ctx context.Context) error {
	if len(r.ledger) == 0 {
		return nil
	}
	r.lost = make(map[lostRecord]bool)
	rows, err := r.Conn.Query(ctx, `select topic, partition, log_offset, event_id from walpost.kafka_only where slot = $1 and not uncertain`, r.Slot)
	if err == nil {
		var rec lostRecord
		var id string
		_, err = pgx.ForEachRow(rows, []any{&rec.Topic, &rec.Number, &rec.offset, &id}, func() error {
			rec.id = retention.Hash([]byte(id))
			r.lost[rec] = true
			return nil
		})
	}
	if err != nil && !pg.IsMissingTable(err) {
		return pg.Describe(err)
	}
	return nil
}

func (r *comparison) isLost(rec *entry) bool {
	if len(r.lost) == 0 {
		return false
	}
	p, offset := r.placeOf(rec.at)
	return r.lost[lostRecord{p, offset, rec.id}]
}
