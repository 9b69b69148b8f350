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
	if opt.Progress == nil {
		opt.Progress = func(string) {}
	}
	application := "walpost/" + opt.Slot + "/init"
	cfg = pg.Newest(ctx, cfg, "", application)
	conn, err := pg.Connect(ctx, cfg, application)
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
	var upgrades []polledTable
	for i, t := range opt.Tables {
		if steps[i].State == Created {
			table := polledTable{t, defaultNumber}
			steps[i].statements = append(steps[i].statements, table.addColumnSQL(), table.addIndexesSQL())
			continue
		}
		has, err := lacking(ctx, conn, t, opt.Marks)
		if err != nil {
			return nil, err
		}
		if opt.Marks != "" {
			continue // the table stays as it is
		}
		polled[i] = has.Tx
		if !has.IsPrepared() {
			steps[i].State = Upgraded
			upgrades = append(upgrades, polledTable{t, has.Number})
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
	beginsNow := steps[first].State == Created && opt.Marks == ""
	if beginsNow {
		for i, t := range opt.Tables {
			if !polled[i] {
				continue
			}
			if err := poll.Ahead(ctx, conn, t); err != nil {
				return nil, err
			}
		}
	}
	result := &Result{}
	lost, err := detectEarlierRelay(ctx, conn, opt, steps[first], polled[0], result)
	if err != nil {
		return nil, err
	}
	explain := rolledBack
	for _, table := range upgrades {
		_ = conn.Close(ctx) // it would be idle throughout the builds
		builder, err := connectForBuilds(ctx, cfg, application, version)
		if err != nil {
			return nil, err
		}
		conn = builder
		if err := table.upgrade(ctx, conn, opt.Progress); err != nil {
			return nil, err
		}
		explain = failed
	}
	if beginsNow {
		result.Older = countOlder(ctx, conn, opt.Tables)
	}
	err = pg.InTransaction(ctx, conn, func() error {
		for _, s := range steps {
			for _, statement := range s.statements {
				if version < 140000 {
					statement = in13(statement)
				}
				if _, err := conn.Exec(ctx, statement); err != nil {
					return explain(fmt.Sprintf("create %s %s", s.Name, s.Object), err)
				}
			}
		}
		if err := pg.CheckSchemaOwners(ctx, conn.PgConn()); err != nil || lost == nil {
			return err
		}
		for _, cursor := range steps[first:] {
			if err := checkpoint.NoteGap(ctx, conn, cursor.Object, *lost); err != nil {
				return explain("record the gap", err)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if opt.Marks == "" {
		result.CommentError = execWithoutTimeout(ctx, conn, polledTable{Table: opt.Tables[0]}.addCommentSQL())
	}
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
	if result.Older > 0 && opt.NoteOlder && len(result.Gaps) == 0 { // a gap tells of them itself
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

func (opt Options) ofShare(name string) Options {
	opt.Slot = name
	return opt
}

// defaultNumber is the sequence column of the table that init creates.
const defaultNumber = "seq"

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
	table := polledTable{t, defaultNumber}
	var b strings.Builder
	line := func(list ...string) {
		for _, s := range list {
			b.WriteString(s + "\n")
		}
	}
	line("-- Sets up walpost to poll an outbox. Run this script in the outbox database as the",
		"-- owner of the table, who also needs the CREATE privilege on the database.",
		"-- It upgrades the tables of an earlier version, and is safe to run again.",
		"-- PostgreSQL 13 needs different syntax: on that version, run init without --print.", "")
	const columns = "-- The transaction id tx identifies new rows, and the sequence column seq determines their order."
	if opt.Marks == "" && !opt.CreateTables {
		line("-- The indexes are built concurrently, so use psql on a direct connection, without --single-transaction.",
			"-- For a migration tool or a driver, delete everything before the transaction: the rest is plain SQL.",
			"-- See "+plainScriptPage,
			`\set ON_ERROR_STOP on`, pg.SafePath+";", "set statement_timeout = 0;", "set lock_timeout = 0;", "",
			columns, table.addColumnSQL()+";", "",
			"-- Index the table or its partitions, and replace the invalid indexes of an interrupted run.",
			table.listBuildsSQL()+` \gexec`, "",
			"-- Attach the partitions' indexes to a partitioned table.", table.addIndexesSQL()+";", "",
			"reset lock_timeout;", "reset statement_timeout;", pg.OwnPath+";", "")
	}
	line("begin;", "",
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
		line(guard+";", "", unless("select where to_regclass("+pg.QuoteLiteral(table.quoted())+") is not null", statements...)+";")
	}
	if opt.Marks != "" {
		line("", "-- Marked rows count as published. If walpost's tables were dropped, rows that were quarantined",
			"-- are marked but not in Kafka: clear their marks.")
	} else {
		// This also follows the part for psql, so that the transaction is complete without it.
		line("", columns, table.refuseFilledSQL()+";", table.addColumnSQL()+";", table.addIndexesSQL()+";")
		line("", "-- This comment lets init report a gap if walpost's tables are dropped.", localLockTimeout, table.addCommentSQL()+";")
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
