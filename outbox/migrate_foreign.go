package outbox

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// isOurProcessedEventsSQL checks that the table $1 has our columns, and that the table $2, which is created with it, exists.
const isOurProcessedEventsSQL = `select count(*) = 3 and to_regclass($2) is not null from pg_attribute
 where attrelid = to_regclass($1) and attname in ('consumer', 'event_id', 'processed_at')`

// refuseForeignProcessedEvents returns an error if the table is the service's own, which only shares its name with ours.
func (m *migration) refuseForeignProcessedEvents(ctx context.Context, table pgx.Identifier) error {
	positions := pgx.Identifier{table[0], "consumer_positions"}
	var ours bool
	err := m.tx.queryRow(ctx, isOurProcessedEventsSQL, table.Sanitize(), positions.Sanitize()).Scan(&ours)
	if err != nil || ours {
		return err
	}
	return &Error{
		Text: "the table exists, but was not created by walpost",
		HintText: "stop the service, then rename the table or set the option Schema to keep walpost's tables in another schema; " +
			"to carry its ids over, follow docs/reference/consumer-repairs.md before you start the consumer",
	}
}
