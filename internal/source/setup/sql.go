package setup

import (
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// lockTimeoutSQL limits how long a running relay or consumer waits behind an upgrade of its tables.
const lockTimeoutSQL = "set local lock_timeout = '5s'"

func regclass(t catalog.Table) string { return pg.QuoteLiteral(t.Quoted()) + "::regclass" }

func findTableSQL(name string) string {
	return "select where to_regclass(" + pg.QuoteLiteral(name) + ") is not null"
}

func beginCheckpointSQL(name string) string {
	return checkpoint.BeginSQL(name) + " on conflict do nothing"
}

// unlessSQL returns a block that runs the statements unless the query finds a row.
func unlessSQL(query string, statements ...string) string {
	return pg.DoBlock("walpost", "begin if not exists ("+query+") then\n"+strings.Join(statements, ";\n")+";\nend if; end")
}

// executeEach returns a block that runs the statement in each row of the query.
func executeEach(label, query string) string {
	return pg.DoBlock(label, "declare command text; begin for command in\n  "+query+"\nloop execute command; end loop; end")
}
