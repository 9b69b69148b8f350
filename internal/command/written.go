package command

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// CountWritten counts and describes a table's rows since transaction xid, or all of them if xid is empty. It scans the
// table, however long that takes. If the table cannot be read, counted is false and the text has no number.
func (s *Session) CountWritten(ctx context.Context, conn *pgx.Conn, t slot.Table, xid string) (n int64, text string, counted bool) {
	defer cli.NewProgress(s.Stderr, nil).ShowElapsed("counting the rows of " + t.String())()
	at := "null::timestamptz"
	if def, err := slot.FindTable(ctx, conn, t); err == nil && def != nil {
		def.TimeZone = s.Config.Retention.TimeZone
		if written, err := slot.WrittenAt(ctx, conn, def, s.Config.Retention.TimeColumn); err == nil {
			at = slot.Finite(written)
		}
	}
	var first, last *time.Time
	count, since := "select count(*), min("+at+"), max("+at+") from "+pg.QuoteQualified(t.Schema, t.Name), []any(nil)
	if xid != "" {
		count, since = count+" where "+pg.WrittenSince("$1::xid8"), []any{xid}
	}
	err := pg.InTransaction(ctx, conn, func() error {
		if _, err := conn.Exec(ctx, pg.CancelOnDisconnect+"; set local statement_timeout = 0"); err != nil {
			return err
		}
		if err := pg.MayRead(ctx, conn, pg.QuoteQualified(t.Schema, t.Name)); err != nil {
			return err
		}
		if err := pg.Set(ctx, conn, "row_security", "off"); err != nil { // hidden rows would not be counted
			return err
		}
		return conn.QueryRow(ctx, count, since...).Scan(&n, &first, &last)
	})
	times := ""
	if first != nil && last != nil {
		times = fmt.Sprintf(", from %s to %s,", first.UTC().Format(time.RFC3339), last.UTC().Format(time.RFC3339))
	}
	switch {
	case err != nil && xid == "":
		return 0, "all rows", false
	case xid == "":
		return n, fmt.Sprintf("all rows (%d)%s", n, times), true
	case err != nil:
		return 0, "the rows written since transaction " + xid, false
	}
	return n, fmt.Sprintf("%d rows written since transaction %s%s", n, xid, times), true
}
