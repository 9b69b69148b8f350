package pg

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// OwnerCheck says how a connection checks that a table runs no code of a less trusted role. The zero value checks every
// table before each read.
type OwnerCheck struct {
	// TrustsNamed exempts the tables that the configuration names in full. "walpost run" sets it, because their owner
	// could otherwise stop delivery.
	TrustsNamed bool
	// Passed has a *passedCheck for each table that CheckMany found plain. Without it, CheckMany does nothing.
	Passed *sync.Map

	selects func(schema, name string) bool
}

const ownerCheckKey = "walpost.owner_check"

// SetOwnerCheck applies check to all connections of cfg. selects reports whether only a pattern selects a table.
func SetOwnerCheck(cfg *pgx.ConnConfig, check OwnerCheck, selects func(schema, name string) bool) {
	check.selects = selects
	cfg.AfterConnect = func(_ context.Context, conn *pgconn.PgConn) error {
		conn.CustomData()[ownerCheckKey] = check
		return nil
	}
}

// ownerCheckOf returns the check of a connection. One that another program passes to an exported package has none.
func ownerCheckOf(conn *pgx.Conn) OwnerCheck {
	if check, set := conn.PgConn().CustomData()[ownerCheckKey]; set {
		return check.(OwnerCheck)
	}
	return OwnerCheck{TrustsNamed: true, selects: func(string, string) bool { return false }}
}

const (
	// fewTables are checked one by one, at each use.
	fewTables = 10
	// plainFor is how long the result of CheckMany holds.
	plainFor = time.Minute
)

// trustSetting can be set in the DSN, for the role, or for the database. The owner of a table can do none of these.
const trustSetting = "walpost.trust_table_owners"

const distrustsSQL = `select exists (select where current_setting('` + trustSetting + `', true) is distinct from 'on'` + powerful + `)`

// MayRead fails where a powerful role, or any role on a selected table, would run code of a less trusted one if it read the
// table, which is quoted. It takes no lock: commands read for hours, and vacuum would wait for them.
func MayRead(ctx context.Context, conn *pgx.Conn, table string) error {
	switch {
	case wasPlain(ctx, conn, table):
	case isSelected(conn, table):
		refused, err := CheckSelected(ctx, conn, []string{table}, false)
		if refused[table] != nil {
			return refused[table]
		}
		return err
	case !ownerCheckOf(conn).TrustsNamed:
		return mayRead(ctx, conn, []string{table})
	}
	return nil
}

// passedCheck is one call of CheckMany.
type passedCheck struct {
	at     time.Time
	tables []string // that it found plain
}

// wasPlain reports whether CheckMany has found the table plain within plainFor. It renews an older result for all tables
// together, but not in a transaction, which another table's failure would abort.
func wasPlain(ctx context.Context, conn *pgx.Conn, table string) bool {
	checked := ownerCheckOf(conn).Passed
	if checked == nil {
		return false
	}
	value, ok := checked.Load(table)
	if !ok {
		return false
	}
	passed := value.(*passedCheck)
	if isFresh := time.Since(passed.at) < plainFor; isFresh || conn.PgConn().TxStatus() != 'I' {
		return isFresh
	}
	for _, expired := range passed.tables {
		checked.CompareAndDelete(expired, passed)
	}
	CheckMany(ctx, conn, passed.tables)
	return wasPlain(ctx, conn, table)
}

// CheckMany spares MayRead its check of each table, which takes the server some 50 ms, if one check finds all of them plain.
// Otherwise MayRead finds the one that is not.
func CheckMany(ctx context.Context, conn *pgx.Conn, tables []string) {
	checked := ownerCheckOf(conn).Passed
	if checked == nil || len(tables) <= fewTables {
		return
	}
	named := slices.DeleteFunc(slices.Clone(tables), func(table string) bool { return isSelected(conn, table) })
	refused, err := CheckSelected(ctx, conn, tables, false)
	if err != nil || len(named) > 0 && mayRead(ctx, conn, named) != nil {
		return
	}
	passed := &passedCheck{at: time.Now()}
	for _, table := range tables {
		if refused[table] == nil && !wasPlain(ctx, conn, table) {
			passed.tables = append(passed.tables, table)
		}
	}
	for _, table := range passed.tables {
		checked.Store(table, passed)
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
		Fix: problem.Do("run this command as a role that has only the privileges of %q", walpost.InitGrantRelay).
			Or("if you trust the other role with your privileges, add %s=on to --dsn", trustSetting),
	}.checkTables(ctx, conn, tables)
}
