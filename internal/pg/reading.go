package pg

import (
	"context"

	"github.com/jackc/pgx/v5"
)

type checksOwners struct{}

// CheckingOwners gives a context in which MayRead checks, or one in which it does not. Commands check: administrators run them.
// The relay does not, because an owner could stop delivery that way.
func CheckingOwners(ctx context.Context, on bool) context.Context {
	return context.WithValue(ctx, checksOwners{}, on)
}

// trustSetting can be set in the DSN, for the role, or for the database. The owner of a table can do none of these.
const trustSetting = "walpost.trust_table_owners"

const distrustsSQL = `select exists (select where current_setting('` + trustSetting + `', true) is distinct from 'on'` + powerful + `)`

// MayRead fails where a powerful role would run code of a less trusted one if it read the table, which is quoted. It takes
// no lock: commands read for hours, and vacuum would wait for them.
func MayRead(ctx context.Context, conn *pgx.Conn, table string) error {
	if on, _ := ctx.Value(checksOwners{}).(bool); !on {
		return nil
	}
	var distrusts bool
	if err := conn.QueryRow(ctx, distrustsSQL).Scan(&distrusts); err != nil {
		return Describe(err)
	}
	if !distrusts {
		return nil
	}
	return Work{
		Table: table, Policies: true,
		HintText: `run this command as a role that has only the privileges of "walpost init --grant-relay ROLE"; if you trust the other role with your rights, add ` + trustSetting + `=on to --dsn`,
	}.Check(ctx, conn)
}
