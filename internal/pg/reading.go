package pg

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

type checksOwners struct{}

// readable has the tables that CheckMany has found plain, with the time of that check.
type readable struct{ sync.Map }

const (
	// fewTables are checked one by one, at each use.
	fewTables = 10
	// plainFor is how long the result of CheckMany holds.
	plainFor = time.Minute
)

// CheckingOwners gives a context in which MayRead checks, or one in which it does not. Commands check: administrators run them.
// The relay does not, because an owner could stop delivery that way. Selected tables are checked in both: see CheckSelected.
func CheckingOwners(ctx context.Context, on bool) context.Context {
	if !on {
		return context.WithValue(ctx, checksOwners{}, nil)
	}
	return context.WithValue(ctx, checksOwners{}, new(readable))
}

// trustSetting can be set in the DSN, for the role, or for the database. The owner of a table can do none of these.
const trustSetting = "walpost.trust_table_owners"

const distrustsSQL = `select exists (select where current_setting('` + trustSetting + `', true) is distinct from 'on'` + powerful + `)`

// MayRead fails where a powerful role, or any role on a selected table, would run code of a less trusted one if it read the
// table, which is quoted. It takes no lock: commands read for hours, and vacuum would wait for them.
func MayRead(ctx context.Context, conn *pgx.Conn, table string) error {
	switch {
	case wasPlain(ctx, table):
	case isSelected(conn, table):
		refused, err := CheckSelected(ctx, conn, []string{table}, false)
		if refused[table] != nil {
			return refused[table]
		}
		return err
	case ctx.Value(checksOwners{}) != nil:
		return mayRead(ctx, conn, []string{table})
	}
	return nil
}

// wasPlain reports whether CheckMany has found the table plain within plainFor.
func wasPlain(ctx context.Context, table string) bool {
	checked, on := ctx.Value(checksOwners{}).(*readable)
	if !on {
		return false
	}
	at, ok := checked.Load(table)
	return ok && time.Since(at.(time.Time)) < plainFor
}

// CheckMany spares MayRead its check of each table, which takes the server some 50 ms, if one check finds all of them plain.
// Otherwise MayRead finds the one that is not.
func CheckMany(ctx context.Context, conn *pgx.Conn, tables []string) {
	checked, on := ctx.Value(checksOwners{}).(*readable)
	if !on || len(tables) <= fewTables {
		return
	}
	named := slices.DeleteFunc(slices.Clone(tables), func(table string) bool { return isSelected(conn, table) })
	refused, err := CheckSelected(ctx, conn, tables, false)
	if err != nil || len(named) > 0 && mayRead(ctx, conn, named) != nil {
		return
	}
	for _, table := range tables {
		if refused[table] == nil && !wasPlain(ctx, table) {
			checked.Store(table, time.Now())
		}
	}
}

func mayRead(ctx context.Context, conn *pgx.Conn, tables []string) error {
	var distrusts bool
	if err := conn.QueryRow(ctx, distrustsSQL).Scan(&distrusts); err != nil {
		return Describe(err)
	}
	if !distrusts {
		return nil
	}
	return Work{
		Table: tables[0], Policies: true,
		HintText: `run this command as a role that has only the privileges of "walpost init --grant-relay ROLE"; if you trust the other role with your privileges, add ` + trustSetting + `=on to --dsn`,
	}.checkTables(ctx, conn, tables)
}
