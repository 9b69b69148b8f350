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
		line("-- Sets up walpost to publish logical messages (PostgreSQL 14 or later). Run this script in")
		line("-- the application's database, as a role with the CREATE privilege on it.")
	} else {
		line("-- Sets up walpost. Run this script in the outbox database as the owner of")
		line("-- the outbox tables, who also needs the CREATE privilege on the database.")
	}
	line("-- wal_level must be logical: alter system set wal_level = logical, and restart.")
	line("-- From PostgreSQL 19 on, replica is enough.")
	line("-- This script upgrades the tables of an earlier version, and is safe to run again.")
	line("")
	line("-- Avoid calling functions that other roles have created in schema public.")
	line(pg.SafePath + ";")
	line("")
	line("begin;")
	if opt.CreateTables || opt.Checkpoint {
		line("")
		line(createSchema + ";")
		line("-- If the schema already exists, check that no untrusted role owns objects or triggers in it.")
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
			statements, err := tableStatements(t, opt)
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
		line("-- The relay's state, which lets the next relay resume without duplicates.")
		line(localLockTimeout)
		for _, statement := range checkpoint.Upgrade() {
			line(statement + ";")
		}
		if !opt.NoSlot {
			line(checkpoint.BeginSQL(opt.Slot) + " on conflict do nothing;")
		}
		if opt.LaterSlot && !opt.NoSlot {
			line("-- The relay publishes a snapshot of the existing rows first, which needs one more free slot.")
			line(owedSQL(opt.Slot) + ";")
		}
	}
	line("")
	line("commit;")
	line("")
	if opt.NoSlot {
		line("-- snapshot.mode=initial_only needs no permanent slot, only a free one during the snapshot.")
		line("")
	} else if opt.LaterSlot && !opt.Checkpoint {
		line("-- The relay creates the slot after the snapshot of the existing rows")
		line("-- (--snapshot initial). It temporarily needs one more free slot.")
		line("")
	} else {
		line("-- Create the slot after the publication, in a separate transaction, as a role")
		line("-- with REPLICATION. This waits for open transactions, and the slot retains WAL")
		line("-- from then on. The slot is not created if the publication is missing.")
		if opt.Messages {
			line("-- Messages written before the slot exists are not published.")
		} else if !opt.LaterSlot {
			line("-- To publish rows that are older than the slot: walpost run --snapshot initial")
		}
		// Where another database has a slot of that name, the statement fails, and the server says why.
		statement := "select case when exists (" + publication + ")\n  and not exists (select from pg_replication_slots where slot_name = " + pg.QuoteLiteral(opt.Slot) +
			" and database = current_database())\n  then (" + slot.CreateSQL(opt.Slot, opt.Failover, newest) + ") end as slot_begins_at"
		if opt.Failover {
			line("-- Before PostgreSQL 17 leave out the last argument, failover.")
		}
		line(statement + ";")
		if opt.Checkpoint {
			line("-- Record the slot's start position, so that the first relay can detect a recreated slot.")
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
	line("-- A role with REPLICATION can read every table in the cluster through its own slot, and drop")
	line("-- any slot: protect this password like a superuser's. Give the role one line in pg_hba.conf,")
	line("-- and set sslmode=verify-full for the relay, so that only this server receives the password.")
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
	line("-- The tables that let a consumer apply each event once. Run this script in the database")
	line("-- that each consumer writes to, which need not be the outbox database.")
	line("begin;")
	line("-- While this script waits for a lock, it blocks all consumers. If it times out, run it again.")
	line("set local lock_timeout = '5s';")
	line("")
	again := slices.IndexFunc(tables, func(s string) bool { return strings.Contains(s, " if not exists ") })
	line(unless("select where to_regclass('processed_events') is not null", tables[:again]...) + ";")
	line("")
	line("-- The remaining statements also upgrade the objects of an older version.")
	for _, s := range tables[again:] {
		line(s + ";")
	}
	line("")
	line("commit;")
	return nil
}
