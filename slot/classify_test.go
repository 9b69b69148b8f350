package slot

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestAnotherLanguage: what a server says of its slots and publications is
// understood whatever its lc_messages is.
func TestAnotherLanguage(t *testing.T) {
	t.Parallel()
	srv := slottest.StartServer(t, 0, map[string]string{"max_slot_wal_keep_size": "1MB"})
	conn := slottest.Database(t, srv, "app")
	slottest.Exec(t, slottest.Database(t, srv, "other"), "select pg_create_logical_replication_slot('elsewhere', 'pgoutput')")
	slottest.Exec(t, conn, "select pg_create_logical_replication_slot('gone', 'pgoutput')")
	for range 3 {
		slottest.Exec(t, conn, "select pg_logical_emit_message(false, 'x', 'x')", "select pg_switch_wal()")
	}
	slottest.Exec(t, conn, "checkpoint", "select pg_create_logical_replication_slot('fine', 'pgoutput')")
	cfg, err := pg.ParseDSN(srv.DSN("app"))
	must.OK(t, err)
	for name, tc := range map[string]struct {
		slot, code, routine, message string
		kind                         error // nil: no definite answer
	}{
		"no slot":               {"s", "42704", "ReplicationSlotAcquire", "Replikations-Slot »s« existiert nicht", ErrNotFound},
		"no publication":        {"fine", "42704", "get_publication_oid", "Publikation »pub« existiert nicht", catalog.ErrPublication},
		"lost":                  {"gone", "55000", "StartLogicalReplication", "kann nicht aus logischem Replikations-Slot »gone« lesen", ErrLost},
		"of another database":   {"elsewhere", "55000", "CreateDecodingContext", "Replikations-Slot »elsewhere« wurde nicht in dieser Datenbank erzeugt", catalog.ErrUnfit},
		"dropped meanwhile":     {"s", "55000", "CreateDecodingContext", "…", ErrNotFound},
		"nothing wrong with it": {"fine", "55000", "CreateDecodingContext", "…", nil},
	} {
		s := &Stream{opt: StreamOptions{Config: cfg, Slot: tc.slot, Publication: "pub"}}
		refusal := &pgconn.PgError{Severity: "FEHLER", SeverityUnlocalized: "ERROR", Code: tc.code, Message: tc.message, Routine: tc.routine}
		err := s.typedError(t.Context(), refusal)
		e, ok := catalog.Definite(err)
		if ok != (tc.kind != nil) || ok && (!errors.Is(e, tc.kind) || problem.Hint(e) == "" || catalog.SQLState(e) == "") {
			t.Errorf("%s: %s", name, slottest.TwoLines(err))
		}
		if IsPassing(err) {
			t.Errorf("%s passes", name)
		}
	}
}

func TestPgpoolIsNotTakenForDamagedWAL(t *testing.T) {
	t.Parallel()
	for file, pooler := range map[string]bool{"pool_stream.c": true, "logical.c": false} {
		err := (&Stream{}).typedError(t.Context(), &pgconn.PgError{Code: "XX000", Message: "unable to read data", File: file})
		if direct := pg.Describe(err).Fix == pg.UseDirectEndpoint; direct != pooler {
			t.Errorf("%s: %s", file, slottest.TwoLines(err))
		}
	}
}

// TestNoticeOfAMissingPublication ends the stream, in any language; another
// notice does not.
func TestNoticeOfAMissingPublication(t *testing.T) {
	t.Parallel()
	ours, theirs := net.Pipe()
	s := over(t, ours, 100)
	go s.statusLoop()
	t.Cleanup(s.Abort)
	send := func(m pgproto3.BackendMessage) {
		b, err := m.Encode(nil)
		if err != nil {
			t.Error(err)
		}
		_, _ = theirs.Write(b)
	}
	go func() {
		send(&pgproto3.NoticeResponse{Severity: "WARNUNG", Code: "01000", Message: "etwas anderes", Routine: "other"})
		send(&pgproto3.CopyData{Data: append([]byte{'w'}, make([]byte, 25)...)})
		send(&pgproto3.NoticeResponse{Severity: "WARNUNG", Code: "55000", Message: "Publikation »pub« wurde nicht geladen", Routine: "LoadPublications"})
		_ = theirs.Close()
	}()
	if m, err := s.Receive(); err != nil || len(m.Data) != 1 {
		t.Fatalf("after another notice: %+v, %v", m, err)
	}
	_, err := s.Receive()
	const want = "error: publication \"pub\" did not exist at this point of the WAL: Publikation »pub« wurde nicht geladen\n" +
		`hint: if the publication is missing, run "walpost init" to create it; the relay then skips that part of the WAL and backfills it from the table. ` +
		`If it exists, or the error persists, stop the relay, run "walpost slot advance --leave-gap", start it again, ` +
		`and backfill with "walpost recover"`
	if got := slottest.TwoLines(err); got != want || !errors.Is(err, catalog.ErrPublication) {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// TestSlotOfAnotherProgram: it is named, and no instance that waits takes it for a relay.
func TestSlotOfAnotherProgram(t *testing.T) {
	t.Parallel()
	pid := int32(7)
	for name, strange := range map[string]bool{"pg_recvlogical": true, "Debezium Streaming": true, "walpost/orders/abc": false, "": false} {
		err := heldBy(&Info{Name: "orders", Active: true, ActivePID: &pid, HolderApplication: name})
		if errors.Is(err, ErrStranger) != strange || !errors.Is(err, catalog.ErrInUse) || !IsPassing(err) || problem.Hint(err) == "" || !strings.Contains(err.Text, "PID 7") || !strings.Contains(err.Text, name) {
			t.Errorf("%q: %s", name, slottest.TwoLines(err))
		}
	}
}

func TestNextStepForAMissingPublicationCoversOneThatExists(t *testing.T) {
	t.Parallel()
	step := publicationGone("p", "42704", nil, "").Remedy().First()
	if step.If == "" || !strings.Contains(step.Else.String(), walpost.SlotSkip.String()) {
		t.Errorf("the next step is: %s", step.Text())
	}
}
