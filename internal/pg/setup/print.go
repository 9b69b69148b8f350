package setup

import (
	"slices"
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/slot"
)

// newest stands for a server with everything that a statement can ask for.
const newest = 180000

// localLockTimeout limits how long a running relay waits behind an upgrade of its tables.
const localLockTimeout = "set local lock_timeout = '5s';"

// SQL is everything that Run would do in a database that has none of it, and what Grant would do.
func SQL(opt Options) (string, error) {
	if err := opt.check(); err != nil {
		return "", err
	}
	for _, t := range opt.Tables {
		if !opt.CreateTables {
			break
		}
		if err := checkCreated(opt, t); err != nil {
			return "", err
		}
	}
	var b strings.Builder
	line := func(s string) { b.WriteString(s + "\n") }
	if opt.Messages {
		line("-- What walpost needs to publish logical messages (PostgreSQL 14 or later). Run it in the")
		line("-- database of the services, as a role with the right to create in it.")
	} else {
		line("-- What walpost needs. Run it in the database of the outbox, as the owner of")
		line("-- its tables, who also needs the right to create in the database.")
	}
	line("-- wal_level must be logical: alter system set wal_level = logical, and restart.")
	line("-- From PostgreSQL 19 on, replica is enough.")
	line("-- It upgrades the tables of an earlier version, and may run again.")
	line("")
	line("-- Functions that others have made in schema public are not called.")
	line(pg.SafePath + ";")
	line("")
	line("begin;")
	if opt.CreateTables || opt.Checkpoint {
		line("")
		line(createSchema + ";")
		line("-- It may be there already, with triggers of somebody who waits for you.")
		line(checkSchemaOwners + ";")
	}
	if opt.CreateTables {
		guard, err := createGuard()
		if err != nil {
			return "", err
		}
		line(guard + ";")
		for _, t := range opt.Tables {
			line("")
			statements, err := tableStatements(t, opt.Payload)
			if err != nil {
				return "", err
			}
			name := pg.QuoteLiteral(pg.QuoteQualified(t.Schema, t.Name))
			line(unless("select where to_regclass("+name+") is not null", statements...) + ";")
		}
	}
	publication := "select from pg_publication where pubname = " + pg.QuoteLiteral(opt.Publication)
	line("")
	line(unless(publication, publicationStatement(opt.Publication, opt.Tables)) + ";")
	if opt.Checkpoint {
		line("")
		line("-- What a relay leaves behind, so that its successor sends nothing twice.")
		line(localLockTimeout)
		for _, statement := range checkpoint.Upgrade() {
			line(statement + ";")
		}
		if !opt.LaterSlot {
			line(checkpoint.BeginSQL(opt.Slot) + " on conflict do nothing;")
		}
	}
	line("")
	line("commit;")
	line("")
	if opt.LaterSlot {
		line("-- The relay makes the slot itself, behind the snapshot of the rows that are")
		line("-- there (--snapshot initial). It takes one more free slot for the time being.")
		line("")
	} else {
		line("-- The slot comes after the publication, in a transaction of its own, by a role")
		line("-- with REPLICATION. It waits for the transactions that are open, and keeps WAL")
		line("-- from here on. Without the publication it is not made: nobody would read it.")
		if opt.Messages {
			line("-- What was written before it is not published.")
		} else {
			line("-- What was written before it, is published by: walpost run --snapshot initial")
		}
		// Where another database has a slot of that name, the statement fails, and the server says why.
		statement := "select case when exists (" + publication + ")\n  and not exists (select from pg_replication_slots where slot_name = " + pg.QuoteLiteral(opt.Slot) +
			" and database = current_database())\n  then (" + slot.CreateSQL(opt.Slot, opt.Failover, newest) + ") end as slot_begins_at"
		if opt.Failover {
			line("-- Before PostgreSQL 17 leave out the last argument, failover.")
		}
		line(statement + ";")
		if opt.Checkpoint {
			line("-- The first relay compares where the slot begins: it may have been made anew.")
			line(checkpoint.BeganSQL(opt.Slot) + ";")
		}
		line("")
	}
	connections := "10"
	if opt.LaterSlot {
		connections = "12"
	}
	line("-- An administrator creates the relay's role. On a managed service, grant the provider's")
	line("-- replication role instead of REPLICATION.")
	line("--   create role walpost_relay login replication connection limit " + connections + " password '...';")
	line("-- REPLICATION reads every table of the cluster, through a slot of its own, and drops")
	line("-- any slot: guard this password like a superuser's. Give the role one line in pg_hba.conf,")
	line("-- and the relay sslmode=verify-full, so that only this server gets it.")
	if opt.Messages {
		line("-- Every role that can connect may write events, until a superuser revokes EXECUTE on the")
		line("-- functions pg_logical_emit_message from PUBLIC.")
	}
	printGrants(opt, line)
	line("")
	line(pg.OwnPath + ";")
	if err := printConsumer(opt, line); err != nil {
		return "", err
	}
	return b.String(), nil
}

// ConsumerSQL is only what a consumer needs in its own database.
func ConsumerSQL(Options) (string, error) {
	var b strings.Builder
	err := printConsumer(Options{Consumer: true}, func(s string) { b.WriteString(s + "\n") })
	return strings.TrimPrefix(b.String(), "\n"), err
}

// printConsumer adds the tables of a consumer, where they are asked for.
func printConsumer(opt Options, line func(string)) error {
	if !opt.Consumer {
		return nil
	}
	tables, err := outbox.Statements(outbox.SchemaOptions{Parts: outbox.Consumption})
	if err != nil {
		return err
	}
	line("")
	line("-- What a consumer remembers, so that an event has its effect once. Run it in each")
	line("-- consumer's database, where the effects are: it need not be that of the outbox.")
	line("begin;")
	line("-- All consumers wait while this waits for one of them. If it gives up, run it again.")
	line("set local lock_timeout = '5s';")
	line("")
	again := slices.IndexFunc(tables, func(s string) bool { return strings.Contains(s, " if not exists ") })
	line(unless("select where to_regclass('processed_events') is not null", tables[:again]...) + ";")
	line("")
	line("-- From here on it also brings what an older version has made up to date.")
	for _, s := range tables[again:] {
		line(s + ";")
	}
	line("")
	line("commit;")
	return nil
}
