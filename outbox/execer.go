package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
)

// Execer is a transaction of database/sql, or of what wraps it.
type Execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// Queryer is an Execer that can also return rows.
type Queryer interface {
	Execer
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// parameterStyle is the way in which an Execer expects a statement to refer to its arguments.
type parameterStyle int

const (
	dollarParameters parameterStyle = iota // $1, $2
	bunParameters                          // ?0, ?1, which Bun replaces itself
)

// knownTransactions are the types that are always a transaction, and so need no probe.
var knownTransactions = map[string]parameterStyle{
	"database/sql.Tx":             dollarParameters,
	"github.com/jmoiron/sqlx.Tx":  dollarParameters,
	"gorm.io/gorm.PreparedStmtTX": dollarParameters,
	"github.com/uptrace/bun.Tx":   bunParameters,
}

// requireTransaction returns the parameter style of tx, or ErrNoTransaction.
func requireTransaction(ctx context.Context, tx Execer) (parameterStyle, error) {
	value := reflect.Indirect(reflect.ValueOf(tx))
	if !value.IsValid() {
		return 0, noTransaction("nil")
	}
	switch tx.(type) {
	case *sql.DB, *sql.Conn:
		return 0, noTransaction(fmt.Sprintf("a %T", tx))
	}
	if style, ok := knownTransactions[value.Type().PkgPath()+"."+value.Type().Name()]; ok {
		return style, nil
	}
	style, err := probeTransaction(ctx, tx)
	if sqlState(err) == "25P01" { // no_active_sql_transaction
		return 0, noTransaction(fmt.Sprintf("this %T", tx))
	}
	if err != nil {
		return 0, missing(fmt.Sprintf("check that this %T is a transaction", tx), err)
	}
	return style, nil
}

// probeTransaction sets a savepoint, which PostgreSQL refuses outside a transaction, and tries a parameter within it.
// The savepoint writes nothing, so it takes no transaction ID. The result cannot be cached, since one type can wrap
// either a pool or a transaction.
func probeTransaction(ctx context.Context, tx Execer) (parameterStyle, error) {
	const probe = "select $1::text"
	if _, err := tx.ExecContext(ctx, "savepoint walpost_probe"); err != nil {
		return 0, err
	}
	style := dollarParameters
	if _, cause := tx.ExecContext(ctx, probe, "walpost"); cause != nil {
		style = bunParameters
		if _, err := tx.ExecContext(ctx, "rollback to savepoint walpost_probe"); err != nil {
			return 0, cause
		}
		if _, err := tx.ExecContext(ctx, style.rewrite(probe), "walpost"); err != nil {
			return 0, cause
		}
	}
	_, err := tx.ExecContext(ctx, "release savepoint walpost_probe")
	return style, err
}

var identifierOrParameter = regexp.MustCompile(`"[^"]*"|\$\d+`)

// rewrite converts the parameters of one of this package's statements to the style.
func (s parameterStyle) rewrite(statement string) string {
	if s == dollarParameters {
		return statement
	}
	return identifierOrParameter.ReplaceAllStringFunc(statement, func(token string) string {
		if token[0] == '"' {
			return strings.ReplaceAll(token, "?", `\?`)
		}
		n, _ := strconv.Atoi(token[1:]) // the pattern admits only digits
		return "?" + strconv.Itoa(n-1)
	})
}
