package command

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// CountWritten counts and describes a table's rows since transaction xid, or all of them if xid is empty. It scans the
// table, however long that takes. If the table cannot be read, counted is false and the text has no number.
func (s *Session) CountWritten(ctx context.Context, conn *pgx.Conn, t catalog.Table, xid string, partitions ...uint32) (n int64, text string, counted bool) {
	defer cli.NewProgress(s.Stderr, nil).ShowElapsed("counting the rows of " + t.String())()
	e, err := status.CountWritten(ctx, conn, s.Config, t, xid, func(scan func() error) error {
		return pg.InTransaction(ctx, conn, func() error {
			if _, err := conn.Exec(ctx, pg.CancelOnDisconnect+"; set local statement_timeout = 0"); err != nil {
				return err
			}
			return scan()
		})
	}, partitions...)
	n, times := e.Rows, ""
	if !e.First.IsZero() {
		times = fmt.Sprintf(", from %s to %s,", words.Stamp(e.First), words.Stamp(e.Last))
	}
	switch {
	case err != nil && xid == "":
		return 0, "all rows", false
	case xid == "":
		return n, fmt.Sprintf("all rows (%d)%s", n, times), true
	case err != nil:
		return 0, "the rows written since transaction " + xid, false
	}
	return n, fmt.Sprintf("%s written since transaction %s%s", words.Plural(n, "row"), xid, times), true
}
