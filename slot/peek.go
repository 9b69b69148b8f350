package slot

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// FirstUnconfirmed gives the commit time of the first transaction that the slot
// will send, without moving the slot. It is zero when there is none yet. The
// slot must not be in use: then the error is an ErrInUse. On a slot that has much
// WAL before it, this takes as long as reading that. patient lifts the statement timeout.
func FirstUnconfirmed(ctx context.Context, conn *pgx.Conn, name, publication string, patient bool) (time.Time, error) {
	doing := "preview what slot " + strconv.Quote(name) + " will send"
	var data []byte
	var b pg.Batch
	if patient {
		b.AddStatement(`select set_config('statement_timeout', '0', true)`)
	}
	// upto_nchanges is looked at after a commit, so that the server decodes the
	// first transaction to its end, and spools it. limit keeps all but Begin there.
	b.Add(`select data from pg_logical_slot_peek_binary_changes($1, null, 1, 'proto_version', '1', 'publication_names', $2) limit 1`,
		[]any{name, pg.QuoteIdent(publication)}, []any{&data}, nil)
	err := b.Run(ctx, conn)
	if pe, ok := errors.AsType[*pgconn.PgError](err); ok && pe.Code == pgerrcode.ObjectInUse {
		info, _ := Inspect(ctx, conn, name) // the refusal is reported either way
		return time.Time{}, refusedInUse(info, pe)
	}
	if err != nil {
		return time.Time{}, catalog.Describe(doing, err)
	}
	// Begin: 'B', the commit LSN, the commit time in microseconds since 2000, the
	// xid (protocol-logicalrep-message-formats).
	if len(data) < 17 || data[0] != 'B' {
		return time.Time{}, nil
	}
	return serverTime(data[9:]).UTC(), nil
}
