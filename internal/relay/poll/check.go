package poll

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/scan"
	"github.com/walpost/walpost/slot"
)

// Check says why Open would refuse the table or the cursor, and changes nothing. Open makes the same two calls, so that commands
// give the reason of a relay that has ended. Of opt it needs Cursor, Table, Marks, Fits and Key.
func Check(ctx context.Context, conn *pgx.Conn, opt Options) error {
	_, _, err := checkedReader(ctx, conn, opt)
	if err == nil {
		_, err = find(ctx, conn, opt.Cursor, opt.Table, opt.Marks)
	}
	return err
}

// checkedReader is newReader, but blames --mark-column if the cursor was created with another one.
func checkedReader(ctx context.Context, conn *pgx.Conn, opt Options) (reader, *scan.Table, error) {
	r, t, err := newReader(ctx, conn, opt)
	if errors.Is(err, slot.ErrTable) { // the table may lack only what the wrong --mark-column needs
		var marks string
		const sql = "select mark_column from walpost.poll_cursor where source = $1 and outbox = $2"
		if conn.QueryRow(ctx, sql, opt.Cursor, opt.Table.String()).Scan(&marks) == nil && marks != opt.Marks {
			err = otherMarks(opt.Cursor, marks, opt.Marks)
		}
	}
	return r, t, err
}

// unclaimed is a cursor before a session takes it.
type unclaimed struct {
	systemID string
	owner    string
	leased   bool // the owner has not given the lease back
	renamed  bool // its table has another name now
}

// find reads a cursor. It is an error where a relay of this table, with these marks, may not go on with it.
func find(ctx context.Context, conn *pgx.Conn, name string, table slot.Table, marks string) (c unclaimed, err error) {
	var outbox, madeWith, madeIn string
	var same, strange bool
	var at time.Time
	err = conn.QueryRow(ctx, findSQL, name).Scan(&outbox, &madeWith, &madeIn, &same, &c.owner, &c.leased, &at, &strange)
	switch {
	case errors.Is(err, pgx.ErrNoRows), pg.IsMissingTable(err):
		return c, Missing(ctx, conn, name)
	case err != nil:
		return c, pg.Describe(err)
	}
	if c.systemID, err = SystemID(ctx, conn); err != nil {
		return c, pg.Describe(err)
	}
	if c.renamed = outbox != table.String(); c.renamed {
		if err := Renamed(ctx, conn, name, outbox, table); err != nil {
			return c, err
		}
	}
	if madeWith != marks {
		return c, otherMarks(name, madeWith, marks)
	}
	if c.owner == "" { // "init --print" cannot look for other cursors
		if err := CheckMarks(ctx, conn, name, table, marks, true); err != nil {
			return c, err
		}
	}
	if strange {
		return c, stranger(name, at)
	}
	if madeIn == c.systemID && same {
		return c, nil
	}
	anew := beginAnew(at)
	if marks != "" {
		anew = `recreate the cursor, which resumes from the mark column: see "Another database" in docs/polling.md`
	}
	differs := fmt.Sprintf("system identifier %s, this one is %s", madeIn, c.systemID)
	if madeIn == c.systemID {
		differs = "same cluster, different OID"
	}
	return c, &slot.Error{
		Kind: slot.ErrForeign,
		Text: fmt.Sprintf("cursor %q was created in another database (%s): its transaction ids may not be valid here", name, differs),
		HintText: fmt.Sprintf("after pg_upgrade, or in a database created from a template, the ids remain valid: update walpost.poll_cursor set system_identifier = %s, "+
			"database_oid = (select oid from pg_database where datname = current_database()) where source = %s; "+
			"update walpost.checkpoint set system_identifier = %[1]s, publication = '', "+
			"written_by = pg_current_xact_id() where slot = %[2]s; after a dump they do not: %[3]s", pg.QuoteLiteral(c.systemID), pg.QuoteLiteral(name), anew),
	}
}

// needsPrimary explains an error of a server that takes no writes. Other errors stay as they are.
func needsPrimary(err error) error {
	if pg.SQLState(err) != pgerrcode.ReadOnlySQLTransaction {
		return err
	}
	return &pg.Error{
		Err: pg.ErrStandby, Text: "the server is a standby, but a polling relay must write its cursor",
		HintText: "point --dsn at the primary, without target_session_attrs=standby",
	}
}

func otherMarks(name, madeWith, marks string) error {
	return &slot.Error{
		Kind: slot.ErrUnfit, Text: fmt.Sprintf("cursor %q was created with --mark-column %q, not %q", name, madeWith, marks),
		Fix: problem.Do("use the original --mark-column, or recreate the cursor: delete from walpost.poll_cursor where source = %s; "+
			"then run %q, which records what may be missing", pg.QuoteLiteral(name), walpost.InitPoll),
	}
}

// stranger says that a cursor's transaction ids are those of another server.
func stranger(name string, at time.Time) error {
	return &slot.Error{
		Kind:     slot.ErrForeign,
		Text:     fmt.Sprintf("cursor %q has transaction ids of another server, as after a dump or logical replication: cannot determine which rows were published", name),
		HintText: beginAnew(at),
	}
}

// beginAnew names the time up to which the cursor has published everything. The steps need it, and delete the cursor.
func beginAnew(at time.Time) string {
	return fmt.Sprintf(`republish the events committed since %s: see "Another database" in docs/polling.md`, at.UTC().Format(time.RFC3339))
}
