package hostile

import (
	"bytes"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestEndlessRows: a false PostgreSQL lets the relay in, and answers one of its first questions with rows without end.
func TestEndlessRows(t *testing.T) {
	t.Parallel()
	for question, addresses := range map[string]int{
		"nspowner":                 1, // who owns walpost's schema
		"pg_postmaster_start_time": 2, // which of the servers it is
	} {
		r := newRig(t)
		var hosts []string
		for range addresses {
			hosts = append(hosts, falseServer(t, question))
		}
		r.dsn = "postgres://relay@" + strings.Join(hosts, ",") + "/app?sslmode=disable"
		r.start()
		testkit.Await(t, "a word of the answer to "+question, func() bool {
			return r.peak() > most || strings.Contains(r.log.String(), "more than any PostgreSQL")
		})
		r.measure()
		r.relay.End(syscall.SIGKILL)
	}
}

// falseServer gives the address of one that has rows without end for a query with that word.
func falseServer(t *testing.T, word string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			serving.Go(func() { sendRows(conn, word) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
	return listener.Addr().String()
}

// sendRows stops after 200 MB, so that a relay which takes them all does not fill the machine.
func sendRows(conn net.Conn, word string) {
	defer conn.Close()
	backend := pgproto3.NewBackend(conn, conn)
	_, _ = backend.ReceiveStartupMessage()
	backend.Send(&pgproto3.AuthenticationOk{})
	for {
		backend.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		_ = backend.Flush()
		message, _ := backend.Receive()
		query, ok := message.(*pgproto3.Query)
		if !ok {
			return
		}
		if strings.Contains(query.String, word) {
			break
		}
		if strings.HasPrefix(strings.TrimSpace(query.String), "select") {
			backend.Send(&pgproto3.ErrorResponse{Severity: "ERROR", Code: "42501"})
		}
	}
	backend.Send(&pgproto3.RowDescription{Fields: []pgproto3.FieldDescription{{Name: []byte("a")}}})
	row := &pgproto3.DataRow{Values: [][]byte{bytes.Repeat([]byte("x"), 10_000)}}
	for i := 0; i < 20_000 && backend.Flush() == nil; i++ {
		backend.Send(row)
	}
}
