package pg

import (
	"context"
	"strconv"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// sessionSQL returns whether the session has the default syntax, and its backend's PID.
var sessionSQL = defaultSyntaxSQL + ", pg_catalog.pg_backend_pid()"

const backendPIDKey = "walpost.backend_pid"

// inspectSession stores the results of sessionSQL with a new connection.
func inspectSession(ctx context.Context, conn *pgconn.PgConn) error {
	row, err := ask(ctx, conn, sessionSQL, 2)
	if row == nil {
		return err
	}
	if string(row[0]) == "f" {
		conn.CustomData()[localSyntaxKey] = true
	}
	pid, err := strconv.Atoi(string(row[1]))
	if err != nil {
		return WrongAnswer()
	}
	conn.CustomData()[backendPIDKey] = pid
	return nil
}

// BackendPID returns the server's PID for a connection from Connect, or zero if the server refused the query. The
// driver's PID comes from the cancel key, which a proxy may replace. Behind a pooler, later transactions can have
// other backends.
func BackendPID(conn *pgx.Conn) int {
	pid, _ := conn.PgConn().CustomData()[backendPIDKey].(int)
	return pid
}
