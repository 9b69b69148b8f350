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
	"github.com/walpost/walpost/slot/catalog"
)

// Check returns why Open would refuse the table or the cursor, and changes nothing. It uses opt's Cursor, Table, Marks, Fits and Key.
func Check(ctx context.Context, conn *pgx.Conn, opt Options) error {
	_, _, err := checkedReader(ctx, conn, opt)
	if err == nil {
		_, err = checkedCursor(ctx, conn, opt)
	}
	return err
}

// checkedReader is newReader, but blames --mark-column if the cursor was created with another one.
func checkedReader(ctx context.Context, conn *pgx.Conn, opt Options) (reader, *scan.Table, error) {
	r, t, err := newReader(ctx, conn, opt)
	if errors.Is(err, catalog.ErrTable) { // the table may lack only what the wrong --mark-column needs
		c, readErr := readCursor(ctx, conn, opt.Cursor)
		if readErr == nil && c.outbox == opt.Table.String() && c.markColumn != opt.Marks {
			err = otherMarks(opt.Cursor, c.markColumn, opt.Marks)
		}
	}
	return r, t, err
}

// checkedCursor reads the cursor, and refuses one of another table, mark column or database.
func checkedCursor(ctx context.Context, conn *pgx.Conn, opt Options) (storedCursor, error) {
	c, err := readCursor(ctx, conn, opt.Cursor)
	switch {
	case errors.Is(err, pgx.ErrNoRows), pg.IsMissingTable(err):
		return c, Missing(ctx, conn, opt.Cursor)
	case err != nil:
		return c, pg.Describe(err)
	case c.outbox != opt.Table.String():
		if err := Renamed(ctx, conn, opt.Cursor, c.outbox, opt.Table); err != nil {
			return c, err
		}
	}
	if c.markColumn != opt.Marks {
		return c, otherMarks(opt.Cursor, c.markColumn, opt.Marks)
	}
	if c.owner == "" { // "init --print" cannot look for other cursors
		if err := CheckMarks(ctx, conn, opt.Cursor, opt.Table, opt.Marks, true); err != nil {
			return c, err
		}
	}
	return c, c.checkDatabase(ctx, conn, opt.Cursor)
}

// checkDatabase refuses a cursor whose transaction ids may not be valid in this database.
func (c storedCursor) checkDatabase(ctx context.Context, conn *pgx.Conn, name string) error {
	systemID, err := SystemID(ctx, conn)
	switch {
	case err != nil:
		return pg.Describe(err)
	case c.foreignXIDs:
		return foreignXIDsError(name, c.done.At)
	case c.systemID == systemID && c.sameDatabase:
		return nil
	}
	afterDump := republishHint(c.done.At)
	if c.markColumn != "" {
		afterDump = `recreate the cursor, which resumes from the mark column: see "Another database" in docs/polling.md`
	}
	differs := fmt.Sprintf("system identifier %s, this one is %s", c.systemID, systemID)
	if c.systemID == systemID {
		differs = "same cluster, different OID"
	}
	return &problem.Error{
		Kind: slot.ErrForeign,
		Text: fmt.Sprintf("cursor %q was created in another database (%s): its transaction ids may not be valid here", name, differs),
		Fix: problem.Plain(fmt.Sprintf("after pg_upgrade, or in a database created from a template, the ids remain valid: update walpost.poll_cursor set system_identifier = %s, "+
			"database_oid = (select oid from pg_database where datname = current_database()) where source = %s; "+
			"update walpost.checkpoint set system_identifier = %[1]s, publication = '', "+
			"written_by = pg_current_xact_id() where slot = %[2]s; after a dump they do not: %[3]s", pg.QuoteLiteral(systemID), pg.QuoteLiteral(name), afterDump)),
	}
}

// needsPrimary explains an error of a server that takes no writes. Other errors stay as they are.
func needsPrimary(err error) error {
	if pg.SQLState(err) != pgerrcode.ReadOnlySQLTransaction {
		return err
	}
	return &pg.Error{
		Err: pg.ErrStandby, Text: "the server is a standby, but a polling relay must write its cursor",
		Fix: problem.Plain("point --dsn at the primary, without target_session_attrs=standby"),
	}
}

func otherMarks(name, madeWith, marks string) error {
	return &problem.Error{
		Kind: catalog.ErrUnfit, Text: fmt.Sprintf("cursor %q was created with --mark-column %q, not %q", name, madeWith, marks),
		Fix: problem.Do("use the original --mark-column, or recreate the cursor: delete from walpost.poll_cursor where source = %s; "+
			"then run %q, which records what may be missing", pg.QuoteLiteral(name), walpost.InitPoll),
	}
}

func foreignXIDsError(name string, at time.Time) error {
	return &problem.Error{
		Kind: slot.ErrForeign,
		Text: fmt.Sprintf("cursor %q has transaction ids of another server, as after a dump or logical replication: cannot determine which rows were published", name),
		Fix:  problem.Plain(republishHint(at)),
	}
}

// republishHint names the time up to which the cursor has published everything. The steps need it, and delete the cursor.
func republishHint(at time.Time) string {
	return fmt.Sprintf(`republish the events committed since %s: see "Another database" in docs/polling.md`, at.UTC().Format(time.RFC3339))
}
