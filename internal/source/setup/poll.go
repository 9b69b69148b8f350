package setup

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/slot"
)

// A relay that polls needs the outbox with three things more, and a cursor in place of slot and
// publication. Everything else is the same.

// oldestPolled is the first version with pg_snapshot and xid8.
const oldestPolled = 130000

var replacedTrigger = regexp.MustCompile(`(?m)^create or replace (trigger (\w+) [\w ]+ on ([\w.]+))`)

// in13 is a statement as PostgreSQL 13 takes it.
func in13(statement string) string {
	return replacedTrigger.ReplaceAllString(statement, "drop trigger if exists $2 on $3; create $1")
}

// Poll makes what is missing for a relay that polls. Until everything has been looked at it changes
// nothing.
func Poll(ctx context.Context, cfg *pgx.ConnConfig, opt Options) (*Result, error) {
	if opt.Payload == "" {
		opt.Payload = Payloads[0]
	}
	conn, err := pg.Connect(ctx, pg.Newest(ctx, cfg, "", "walpost/"+opt.Slot+"/init"), "walpost/"+opt.Slot+"/init")
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	version, err := polledServer(ctx, conn)
	if err != nil {
		return nil, err
	}
	if err := checkSchemaAccess(ctx, conn, opt); err != nil {
		return nil, err
	}
	steps, missing, err := planTables(ctx, conn, opt)
	if err != nil {
		return nil, err
	}
	if opt.Marks != "" && missing != nil {
		return nil, &slot.Error{Kind: slot.ErrTable, Text: "a table created by --create-table needs no mark column", HintText: "omit --mark-column"}
	}
	polled := make([]bool, len(opt.Tables)) // they have the column tx
	for i, t := range opt.Tables {
		has := ours
		if steps[i].State != Created {
			if has, err = lacking(ctx, conn, t, opt.Marks); err != nil {
				return nil, err
			}
		}
		if opt.Marks != "" {
			continue // the table stays as it is
		}
		polled[i] = has.Tx
		if add := has.Statements(t); len(add) > 0 && steps[i].State != Created {
			steps[i].State, steps[i].statements = Upgraded, add
		} else {
			steps[i].statements = append(steps[i].statements, add...)
		}
	}
	s, err := planCheckpoint(ctx, conn, missing != nil)
	if err != nil {
		return nil, err
	}
	steps = append(steps, s)
	first := len(steps) // the cursor, or that of each share
	for _, name := range checkpoint.Shares(opt.Slot, opt.Shares) {
		cursor, err := planCursor(ctx, conn, opt.ofShare(name))
		if err != nil {
			return nil, err
		}
		steps = append(steps, cursor)
	}
	if opt.Shares > 1 {
		if err := checkNothingToTake(ctx, conn, opt.ofShare(steps[first].Object)); err != nil {
			return nil, err
		}
		steps[first].statements = append(steps[first].statements, checkpoint.WithGrants(checkpoint.CreateWorkers))
	}
	older := 0
	if steps[first].State == Created && opt.Marks == "" {
		for i, t := range opt.Tables {
			if !polled[i] {
				continue
			}
			if err := poll.Ahead(ctx, conn, t); err != nil {
				return nil, err
			}
		}
		older = countOlder(ctx, conn, opt.Tables)
	}
	lost, marked, err := lostQuarantine(ctx, conn, opt, steps[first], polled[0])
	if err != nil {
		return nil, err
	}
	err = pg.InTransaction(ctx, conn, func() error {
		for _, s := range steps {
			for _, statement := range s.statements {
				if version < 140000 {
					statement = in13(statement)
				}
				if _, err := conn.Exec(ctx, statement); err != nil {
					return rolledBack(fmt.Sprintf("create %s %s", s.Name, s.Object), err)
				}
			}
		}
		if err := pg.CheckSchemaOwners(ctx, conn.PgConn()); err != nil || lost == nil {
			return err
		}
		for _, cursor := range steps[first:] {
			if err := checkpoint.NoteGap(ctx, conn, cursor.Object, *lost); err != nil {
				return rolledBack("record the gap", err)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	result := &Result{Older: older, Marked: marked}
	for _, cursor := range steps[first:] {
		if err := markDatabase(ctx, conn, opt.ofShare(cursor.Object)); err != nil {
			return nil, err
		}
		if cursor.State == Created || lost != nil {
			gaps, err := checkpoint.OpenGaps(ctx, conn, cursor.Object)
			if err != nil {
				return nil, failed("read the gaps", err)
			}
			result.Gaps = append(result.Gaps, gaps...)
		}
	}
	if older > 0 && opt.NoteOlder && len(result.Gaps) == 0 { // a gap tells of them itself
		if err := checkpoint.NoteUndecided(ctx, conn, steps[first].Object); err != nil {
			return nil, failed("record that rows are older than the cursor", err)
		}
	}
	if opt.Shares <= 1 {
		if steps[first].Note, err = adoptByCursor(ctx, conn, opt); err != nil {
			return nil, err
		}
	}
	for _, s := range steps {
		result.Steps = append(result.Steps, s.Step)
	}
	return result, nil
}

// lostQuarantine is a gap where a relay has polled the table, and walpost's tables are gone, with the events in quarantine. The cursor
// tells of that relay, or the column tx. Marks do not: they may be those of a loop whose place walpost takes. So marked only says that
// rows have marks of which walpost knows nothing.
func lostQuarantine(ctx context.Context, conn *pgx.Conn, opt Options, cursor step, tx bool) (gap *checkpoint.Gap, marked bool, err error) {
	var lost, known, rows bool
	if err := conn.QueryRow(ctx, lostSQL).Scan(&lost); err != nil {
		return nil, false, failed("check for the checkpoint tables", err)
	}
	created := cursor.State == Created
	if created && (tx && lost || opt.Marks != "") {
		which := "tx > '3'" // it was written when the table had that column
		if opt.Marks != "" {
			which = pg.QuoteIdent(opt.Marks) + " is not null"
		}
		t := opt.Tables[0]
		if conn.QueryRow(ctx, "select exists (select from "+pg.QuoteQualified(t.Schema, t.Name)+" where "+which+")").Scan(&rows) != nil {
			rows = true // who may not read them, cannot say that there are none
		}
	}
	if lost && (!created || tx && rows) {
		return &checkpoint.Gap{
			Reason: checkpoint.CheckpointMissing,
			Detail: fmt.Sprintf("table %s was polled, and walpost's tables were gone, with the events in quarantine", opt.Tables[0]),
		}, false, nil
	}
	if rows && !lost {
		if err := conn.QueryRow(ctx, "select exists (select from walpost.checkpoint where $1 in (slot, "+stored.ShareCursorSQL("slot")+"))", opt.Slot).Scan(&known); err != nil {
			return nil, false, failed("read the checkpoint", err)
		}
	}
	return nil, rows && !known, nil
}

func (opt Options) ofShare(name string) Options {
	opt.Slot = name
	return opt
}

// ours is what a table of ours has: a column seq.
var ours = &poll.Outbox{Number: "seq"}

// CheckMarked is an error where a table that is there cannot have its marks in this column.
func CheckMarked(ctx context.Context, conn *pgx.Conn, t slot.Table, column string) error {
	_, err := lacking(ctx, conn, t, column)
	return err
}

// lacking looks what a table that is there has.
func lacking(ctx context.Context, conn *pgx.Conn, t slot.Table, marks string) (*poll.Outbox, error) {
	def, err := slot.FindTable(ctx, conn, t)
	if err != nil {
		return nil, err
	}
	has, err := poll.Columns(ctx, conn, def)
	if err != nil {
		return nil, err
	}
	problem := has.Unfit()
	if marks != "" {
		if problem, err = poll.Marked(ctx, conn, def, has, marks); err != nil {
			return nil, err
		}
	}
	if problem != "" {
		return nil, &slot.Error{
			Kind: slot.ErrTable, Text: "table " + t.String() + " cannot be polled: " + problem,
			HintText: "see \"The table\" in docs/polling.md",
		}
	}
	return has, nil
}

func planCursor(ctx context.Context, conn *pgx.Conn, opt Options) (step, error) {
	s := step{Step: Step{Name: "cursor", Object: opt.Slot, State: Unchanged}}
	there, err := checkpoint.ReadCursor(ctx, conn, opt.Slot)
	switch {
	case err != nil:
		return s, failed("check for the cursor", err)
	case there == nil:
		systemID, err := poll.SystemID(ctx, conn)
		if err != nil {
			return s, failed("identify the server", err)
		}
		s.State, s.statements = Created, append([]string{checkpoint.WithGrants(checkpoint.CreateCursor)}, beginCursor(opt, pg.QuoteLiteral(systemID))...)
		return s, poll.CheckMarks(ctx, conn, opt.Slot, opt.Tables[0], opt.Marks, false)
	case there.Outbox != opt.Tables[0].String():
		s.State, s.statements = Upgraded, []string{poll.RenameSQL(opt.Slot, opt.Tables[0])}
		return s, poll.Renamed(ctx, conn, opt.Slot, there.Outbox, opt.Tables[0])
	}
	return s, nil
}

// beginCursor makes the row of a cursor, and its checkpoint.
func beginCursor(opt Options, systemID string) []string {
	return []string{poll.CreateSQL(opt.Slot, opt.Tables[0], opt.Marks, systemID), checkpoint.BeginSQL(opt.Slot) + " on conflict do nothing"}
}

// PollSQL is everything that Poll would do in a database that has none of it, and what Grant would do.
func PollSQL(opt Options) (string, error) {
	if opt.Payload == "" {
		opt.Payload = Payloads[0]
	}
	if len(opt.Tables) != 1 {
		return "", errors.New("polling requires exactly one table")
	}
	t := opt.Tables[0]
	name := pg.QuoteQualified(t.Schema, t.Name)
	var b strings.Builder
	line := func(list ...string) {
		for _, s := range list {
			b.WriteString(s + "\n")
		}
	}
	line("-- Sets up walpost to poll an outbox. Run this script in the outbox database as the",
		"-- owner of the table, who also needs the CREATE privilege on the database.",
		"-- It upgrades the tables of an earlier version, and is safe to run again.",
		"-- PostgreSQL 13 needs different syntax: on that version, run init without --print.", "", "begin;", "",
		"-- Avoid calling functions that other roles have created in schema public.",
		"set local search_path = pg_catalog, pg_temp;", "",
		createSchema+";", "-- If the schema already exists, check that no untrusted role owns objects or triggers in it.", checkSchemaOwners+";")
	if opt.CreateTables {
		if err := checkCreated(opt, t); err != nil {
			return "", err
		}
		guard, err := createGuard()
		if err != nil {
			return "", err
		}
		statements, err := tableStatements(t, opt)
		if err != nil {
			return "", err
		}
		line(guard+";", "", unless("select where to_regclass("+pg.QuoteLiteral(name)+") is not null", statements...)+";")
	}
	if opt.Marks != "" {
		line("", "-- Marked rows count as published. If walpost's tables were dropped, rows that were quarantined",
			"-- are marked but not in Kafka: clear their marks.")
	} else {
		line("", "-- The transaction id identifies new rows, and a sequence determines their order.",
			"-- Building the indexes blocks writes. For a large table that is in use, build them",
			"-- beforehand with: create index concurrently")
		for _, s := range ours.Statements(t) {
			line(s + ";")
		}
	}
	line("", "-- The relay's state, which lets the next relay resume without duplicates.", localLockTimeout)
	for _, s := range checkpoint.Upgrade() {
		line(s + ";")
	}
	line("", "-- The polling cursor. Rows committed from here on are published. To publish existing rows:",
		"-- walpost run --source poll --snapshot initial", checkpoint.CreateCursor+";")
	for _, name := range checkpoint.Shares(opt.Slot, opt.Shares) {
		for _, s := range beginCursor(opt.ofShare(name), "(select system_identifier::text from pg_control_system())") {
			line(s + ";")
		}
	}
	if opt.Shares > 1 {
		line("", "-- The instances that divide the shares among them.", checkpoint.CreateWorkers+";")
	}
	line("", "commit;", "",
		"-- An administrator creates the relay's role. It needs neither REPLICATION nor CREATE:",
		"--   create role walpost_relay login password '...';")
	opt.Polls = true
	printGrants(opt, func(s string) { line(s) })
	if err := printConsumer(opt, func(s string) { line(s) }); err != nil {
		return "", err
	}
	return b.String(), nil
}

// CheckPolled reports why a relay cannot poll this server.
func CheckPolled(ctx context.Context, conn *pgx.Conn) error {
	_, err := polledServer(ctx, conn)
	return err
}

func polledServer(ctx context.Context, conn *pgx.Conn) (version int, err error) {
	var standby bool
	if err := conn.QueryRow(ctx, "select current_setting('server_version_num')::integer, pg_is_in_recovery()").Scan(&version, &standby); err != nil {
		return 0, failed("query the server", err)
	}
	switch {
	case version < oldestPolled:
		return 0, &slot.Error{Kind: slot.ErrServer, Text: "PostgreSQL 13 or later is needed", HintText: "upgrade the server"}
	case standby:
		return 0, &slot.Error{Kind: slot.ErrServer, Text: "the server is a read-only standby", HintText: "name the primary in postgres.dsn"}
	}
	return version, nil
}
