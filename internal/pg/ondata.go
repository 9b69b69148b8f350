package pg

import (
	"io"

	"github.com/jackc/pgx/v5"
)

// notifyingKey names a connection's notifyingReader.
const notifyingKey = "walpost.notifying"

// OnData makes a connection of Connect call notify whenever it receives data.
func OnData(conn *pgx.Conn, notify func()) {
	if r, _ := conn.PgConn().CustomData()[notifyingKey].(*notifyingReader); r != nil {
		r.notify = notify
	}
}

type notifyingReader struct {
	io.Reader
	notify func() // may be nil
}

func (r *notifyingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if n > 0 && r.notify != nil {
		r.notify()
	}
	return n, err
}
