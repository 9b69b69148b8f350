package slot

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Changes are those of one relation that a slot would send.
type Changes struct {
	OID    uint32 // zero: logical messages
	Events int64
}

// ChangesOptions say what to count.
type ChangesOptions struct {
	Slot, Publication string
	// From is the oldest commit that counts, To the end of the WAL that is read.
	From, To pglogrepl.LSN
	Updates  bool // not only inserts
	Messages bool // logical messages, too
	// Wait bounds how long the server may read the WAL.
	Wait time.Duration
}

// The first byte of pgoutput's messages tells what they are: B is Begin, which goes on
// with the position of the commit, I and U are Insert and Update, which go on with the OID
// of the relation, and M is a logical message.
const changesSQL = `
with seen as materialized (
  select xid::text as xid, chr(get_byte(data, 0)) as kind, encode(substr(data, 2, 8), 'hex') as head
    from pg_logical_slot_peek_binary_changes($1, $2::pg_lsn, null, 'proto_version', '1', 'publication_names', $3, 'messages', 'true')
   where chr(get_byte(data, 0)) in ('B', 'I', 'U', 'M'))
select case when kind = 'M' then '0' else left(head, 8) end, count(*) from seen
 where kind = any ($5) and (xid = '0' or xid in (select xid from seen where kind = 'B' and head >= $4))
 group by 1`

// unpublished says that the publication did not exist at some point of that WAL.
func unpublished(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.Code == pgerrcode.UndefinedObject && e.Routine != "ReplicationSlotAcquire"
}

// PeekChanges counts what a slot would send, without moving it. The slot must not be in
// use. counted is false where the server has not read all of the WAL in time, or cannot.
func PeekChanges(ctx context.Context, conn *pgx.Conn, opt ChangesOptions) (list []Changes, counted bool, err error) {
	kinds := []string{"I"}
	if opt.Updates {
		kinds = append(kinds, "U")
	}
	if opt.Messages {
		kinds = append(kinds, "M")
	}
	err = pg.WithTimeout(ctx, conn, opt.Wait, func() (err error) {
		rows, _ := conn.Query(ctx, changesSQL, opt.Slot, opt.To.String(), pg.QuoteIdent(opt.Publication), fmt.Sprintf("%016x", uint64(opt.From)), kinds)
		list, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (c Changes, err error) {
			var oid string
			if err = row.Scan(&oid, &c.Events); err != nil {
				return c, err
			}
			n, err := strconv.ParseUint(oid, 16, 32)
			c.OID = uint32(n)
			return c, err
		})
		return err
	})
	if pg.SQLState(err) == pgerrcode.QueryCanceled || Unprintable(err) || failsOnRow(err) || unpublished(err) || unreadable(err) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, catalog.DescribeOnSlot(opt.Slot, "preview what slot "+strconv.Quote(opt.Slot)+" will send", err)
	}
	return list, true, nil
}

// Unprintable says that the server has refused to print a value. It is too long: in the text of JSON a
// control character takes six times its room, and a number up to 9,000 times. Or the database has another
// encoding than UTF-8, and the value has a character that UTF-8 lacks.
func Unprintable(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && (tooLong(e) || e.Code == pgerrcode.UntranslatableCharacter)
}

func tooLong(e *pgconn.PgError) bool {
	return e.Code == pgerrcode.ProgramLimitExceeded || e.Code == "XX000" && strings.HasPrefix(e.Message, "invalid memory alloc request size")
}
