package setup

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// polledComment is the line in the comment of the column tx which says that the table has had a cursor. It outlives the
// schema walpost. Later releases must recognize it.
const polledComment = "Polled by walpost."

// readCommentSQL returns the comment of the column tx.
func (t polledTable) readCommentSQL() string {
	return "(select col_description(attrelid, attnum) from pg_attribute where attrelid = " + t.regclass() + " and attname = 'tx')"
}

// hasCommentSQL is true if the column tx has the polledComment.
func (t polledTable) hasCommentSQL() string {
	return "strpos(coalesce(" + t.readCommentSQL() + ", ''), '" + polledComment + "') > 0"
}

// addCommentSQL appends the polledComment to the user's own comment. Its lock lets writers pass.
func (t polledTable) addCommentSQL() string {
	return doBlock("begin if not " + t.hasCommentSQL() + " then\n" +
		"  execute format('comment on column %s.tx is %L', " + t.regclass() + ", concat_ws(chr(10),\n" +
		"    " + t.readCommentSQL() + ", '" + polledComment + "'));\nend if; end")
}

// detectEarlierRelay returns a gap if a relay has polled the table, and its quarantine is gone. A cursor proves that
// there was such a relay, and so does the polledComment. Marks may be those of another program, and the column tx may have
// been added in advance, so these only add a warning to the result.
func detectEarlierRelay(ctx context.Context, conn *pgx.Conn, opt Options, cursor step, hasTx bool, result *Result) (*checkpoint.Gap, error) {
	var lost bool
	if err := conn.QueryRow(ctx, lostSQL).Scan(&lost); err != nil {
		return nil, failed("check for the checkpoint tables", err)
	}
	t := polledTable{Table: opt.Tables[0]}
	mayHaveRows := func(condition string) (found bool) {
		err := conn.QueryRow(ctx, "select exists (select from "+t.quoted()+" where "+condition+")").Scan(&found)
		return found || err != nil // the role may lack SELECT
	}
	var polled bool
	switch {
	case cursor.State != Created:
		polled = true
	case opt.Marks != "" && mayHaveRows(pg.QuoteIdent(opt.Marks)+" is not null"):
		if !lost {
			sql := "select exists (select from walpost.checkpoint where $1 in (slot, " + stored.ShareCursorSQL("slot") + "))"
			if err := conn.QueryRow(ctx, sql, opt.Slot).Scan(&polled); err != nil {
				return nil, failed("read the checkpoint", err)
			}
		}
		result.Marked = !polled
	case lost && hasTx && mayHaveRows("tx > '"+beforeAll+"'"):
		if err := conn.QueryRow(ctx, "select "+t.hasCommentSQL()).Scan(&polled); err != nil {
			return nil, failed("read the comment of the column tx", err)
		}
		result.MaybePolled = !polled
	}
	if !lost || !polled {
		return nil, nil
	}
	return &checkpoint.Gap{
		Reason: checkpoint.CheckpointMissing,
		Detail: fmt.Sprintf("table %s was polled, and walpost's tables were gone, with the events in quarantine", t),
	}, nil
}
