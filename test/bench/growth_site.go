package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const (
	// rowsPerPart is the number of expired rows in each partition, tenant table or topic.
	rowsPerPart = 5
	// erasedAggregate has rows in every partition.
	erasedAggregate = "t0/0"
	// keepFlag expires the rows of a backlog, which are at least two days old.
	keepFlag = "--retention-published=24h"

	growthColumns = `(event_id uuid not null default gen_random_uuid(), aggregate_type text not null, aggregate_id text not null,
  event_type text not null default 'Placed', payload jsonb not null default '{"total": 1}', created_at timestamptz not null default now(),
  primary key (event_id, created_at))`
)

// growthSite is a database at one size of an axis, with its walpost installation.
type growthSite struct {
	*largeOutbox
	size int

	tables     []string // the outbox tables
	firstTable string
	perTable   int    // rows of a backlog
	aggregates int    // in each table
	types      int    // of aggregates, each with its topic
	days       int    // over which a backlog is spread
	newType    string // the aggregate type of the current rows
}

// layOutRows describes one table whose backlog has so many rows and aggregate types.
func (s *growthSite) layOutRows(rows, types int) {
	s.firstTable = "public.outbox_events"
	s.tables = []string{s.firstTable}
	s.perTable = rows
	s.aggregates = rows / rowsPerPart
	s.types = types
	s.days = 1
	s.newType = "t0"
	s.flags = []string{"--topic", s.name + ".<aggregate_type>"}
}

func (s *growthSite) layOutPartitions() {
	s.layOutRows(s.size*rowsPerPart, 1)
	s.aggregates = rowsPerPart
	s.days = s.size
}

func (s *growthSite) layOutTenants() {
	s.layOutRows(rowsPerPart, 1)
	s.aggregates = rowsPerPart
	s.tables = nil
	for i := range s.size {
		s.tables = append(s.tables, fmt.Sprintf("tenant_%d.outbox_events", i))
	}
	s.firstTable = s.tables[0]
	s.flags = append(s.flags, "--table", "tenant_*.outbox_events")
}

// createTopics creates the topics of some aggregate types.
func (s *growthSite) createTopics(types ...string) step {
	return func(ctx context.Context) error {
		for _, name := range types {
			if err := s.offsets.create(ctx, topic.Spec{Name: s.name + "." + name, Partitions: 1}); err != nil {
				return err
			}
		}
		return nil
	}
}

// createPlain creates one outbox table, and so many topics.
func (s *growthSite) createPlain(topics int) step {
	var types []string
	for i := range topics {
		types = append(types, fmt.Sprint("t", i))
	}
	return inOrder(s.createTopics(types...), s.execute("create table outbox_events "+growthColumns))
}

// createPartitioned creates an outbox with a partition for each day of the backlog, and one for the current rows. It
// replaces an earlier installation.
func (s *growthSite) createPartitioned(ctx context.Context) error {
	statements := []string{
		"drop table if exists outbox_events", "drop schema if exists walpost cascade", "drop publication if exists " + publication,
		"create table outbox_events " + growthColumns + " partition by range (created_at)",
		"create table day_now partition of outbox_events for values from (current_date - 2) to (maxvalue)",
	}
	for day := range s.days {
		statements = append(statements,
			fmt.Sprintf("create table day_%d partition of outbox_events for values from (current_date - %d) to (current_date - %d)", day, day+3, day+2))
	}
	return inOrder(s.dropSlot, s.execute(statements...), s.execute("analyze"))(ctx)
}

func (s *growthSite) createTenantTables(ctx context.Context) error {
	var statements []string
	for _, table := range s.tables {
		schema, _, _ := strings.Cut(table, ".")
		statements = append(statements, "create schema "+schema+"; create table "+table+" "+growthColumns)
	}
	return inOrder(s.createTopics("t0"), s.execute(statements...), s.execute("analyze"))(ctx)
}

func (s *growthSite) asAdministrator(args ...string) step {
	return s.command(append(args, "--dsn", s.pg.DSN(s.db))...)
}

// withFindings runs a command that may report problems.
func (s *growthSite) withFindings(args ...string) step {
	return func(ctx context.Context) error {
		_, err := s.output(ctx, args...)
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == cli.Findings {
			return nil
		}
		return err
	}
}

func (s *growthSite) initialize(ctx context.Context) error {
	return s.asAdministrator("init", "--grant-relay", sizeRole)(ctx)
}

func (s *growthSite) grantDelete(ctx context.Context) error {
	return s.exec(ctx, "grant delete on "+strings.Join(s.tables, ", ")+" to "+sizeRole)
}

// initializeConnector runs init with a connector's file that lists the partitions.
func (s *growthSite) initializeConnector(ctx context.Context) error {
	const text = kafkaConnect + "storage.StringConverter"
	config, err := s.connector(s.name, s.name+".t0", map[string]string{
		"database.dbname": s.db, "table.include.list": `public\.day_.*`, "publication.autocreate.mode": "filtered",
		"key.converter": text, "value.converter": text,
	})
	if err != nil {
		return err
	}
	content, err := json.Marshal(config)
	if err != nil {
		return err
	}
	file := filepath.Join(s.dir.Path, s.name+".json")
	if err := os.WriteFile(file, content, 0o600); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, s.walpost, "init", "--debezium", file, "--brokers", strings.Join(s.cluster.Addr(), ","))
	cmd.Env = proc.Env()
	_, err = s.measureCommand(cmd, "init")
	return err
}

// writeBacklog inserts expired rows into each table, and then a current one, because cleanup keeps a table's newest transaction.
func (s *growthSite) writeBacklog(ctx context.Context) error {
	const perTransaction = 10_000
	var statements []string
	for _, table := range s.tables {
		for first := 0; first < s.perTable; first += perTransaction {
			statements = append(statements, fmt.Sprintf(`
insert into %s (event_id, aggregate_type, aggregate_id, created_at)
select lpad(to_hex(%d + n), 32, '0')::uuid, 't' || n %% %d, n %% %d, current_date - 3 - n / %d %% %d from generate_series(%d, %d) n`,
				table, s.rows+1, s.types, s.aggregates, rowsPerPart, s.days, first, min(first+perTransaction, s.perTable)-1))
		}
		s.rows += s.perTable
		statements = append(statements, s.currentRowSQL(table))
	}
	return s.exec(ctx, append(statements, "analyze "+s.firstTable)...)
}

func (s *growthSite) currentRowSQL(table string) string {
	return "insert into " + table + " (aggregate_type, aggregate_id) values ('" + s.newType + "', 'current')"
}

func (s *growthSite) writeOne(ctx context.Context) error {
	return s.exec(ctx, s.currentRowSQL(s.firstTable))
}

// publishAll starts a relay, writes one more event, and waits until the checkpoint counts it as published.
func (s *growthSite) publishAll(flags ...string) step {
	return inOrder(s.launchRelay(flags...), func(ctx context.Context) error {
		var xid string
		if err := s.sql.QueryRow(ctx, s.currentRowSQL(s.firstTable)+" returning pg_current_xact_id()::text").Scan(&xid); err != nil {
			return err
		}
		return s.awaitSQL("select exists (select from walpost.checkpoint where published_before > '" + xid + "')")(ctx)
	})
}

// deleting runs a step, and waits until no expired row is left, which the ledger shows.
func (s *growthSite) deleting(cleanUp step) step {
	return inOrder(cleanUp, func(ctx context.Context) error {
		query := fmt.Sprintf("select coalesce(sum(events), 0) >= %d from walpost.cleaned", s.rows)
		if s.relay != nil {
			return s.awaitSQL(query)(ctx)
		}
		var done bool
		if err := s.sql.QueryRow(ctx, query).Scan(&done); err != nil || done {
			return err
		}
		return errors.New("cleanup has left expired rows")
	})
}

func (s *growthSite) awaitQuarantined(events int) step {
	return s.awaitSQL(fmt.Sprintf("select count(*) = %d from walpost.quarantine where state <> 'published'", events))
}
