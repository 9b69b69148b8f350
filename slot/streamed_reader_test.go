package slot

import (
	"errors"
	"fmt"
	"hash/crc32"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// slotReader reads a slot as the relay does: it confirms commits and keepalives, and continues with protocol 1 after a fallback.
type slotReader struct {
	t       *testing.T
	srv     *pgserver.Server
	side    *pgx.Conn
	name    string
	streams bool

	stream   *Stream
	decoder  *decoder.Decoder
	position pglogrepl.LSN
	changes  []string
	replayed int // streamed transactions with rows
	fallback streaming.Reason
}

func (r *slotReader) Before() error                         { return nil }
func (r *slotReader) At(Found) (pglogrepl.LSN, bool, error) { return r.position, true, nil }
func (r *slotReader) CheckCatalog() error                   { return nil }
func (r *slotReader) WantsStreaming() bool                  { return r.streams && r.fallback == "" }

func (r *slotReader) connect() {
	cfg, err := pg.ParseDSN(r.srv.DSN("postgres"))
	must.OK(r.t, err)
	r.stream, err = Open(r.t.Context(), StreamOptions{
		Config: cfg, Conn: r.side, Slot: r.name, Publication: "pub", Application: "walpost/test", Begin: r, Consumer: r,
		Tables: []catalog.Table{{Schema: "public", Name: "outbox"}}, Messages: true,
	})
	must.OK(r.t, err)
	r.decoder = decoder.New()
}

func (r *slotReader) disconnect() {
	if r.stream == nil {
		return
	}
	r.stream.Abort()
	r.stream = nil
	must.OK(r.t, testkit.AwaitFor(r.t.Context(), time.Minute, 2*time.Millisecond, "a free slot", func() (free bool, err error) {
		err = r.side.QueryRow(r.t.Context(), "select not active from pg_replication_slots where slot_name = $1", r.name).Scan(&free)
		return free, err
	}))
}

// readPast reads until every commit up to end has come.
func (r *slotReader) readPast(end pglogrepl.LSN) {
	for r.position <= end {
		if r.stream == nil {
			r.connect()
		}
		m, err := r.stream.Receive()
		if fallback, ok := errors.AsType[*streaming.FallbackError](err); ok {
			r.fallback = fallback.Reason
			r.disconnect()
			continue
		}
		must.OK(r.t, err)
		if !m.Keepalive {
			r.record(m)
		} else if !r.decoder.InTransaction() {
			r.position = max(r.position, m.ServerWALEnd)
		}
		r.stream.Confirm(r.position)
	}
}

// record notes everything of a message that can reach a Kafka record.
func (r *slotReader) record(m Message) {
	c, err := r.decoder.Decode(m.WALStart, m.Data)
	must.OK(r.t, err)
	lsn := c.LSN
	switch c.Kind {
	case decoder.KindRelation, decoder.KindType, decoder.KindStreamAbort:
		return
	case decoder.KindBegin:
		if len(r.stream.streamed.replay) > 1 {
			r.replayed++
		}
		if received, _, _ := r.stream.Positions(); received > c.Transaction.CommitLSN {
			r.t.Errorf("%s counts as received before the transaction that commits at %s", received, c.Transaction.CommitLSN)
		}
		if r.srv.Major() == 14 { // its Begin has the position of the transaction's first WAL record, which protocol 2 does not send
			lsn = 0
		}
	case decoder.KindCommit:
		r.position = c.Transaction.EndLSN
	}
	r.changes = append(r.changes, fmt.Sprintf("%c %d at %s of %v in %v: %08x", m.Data[0], c.Ordinal, lsn, c.Transaction, c.Relation, crc32.ChecksumIEEE(m.Data)))
}

// comparison reads the same WAL from two slots, with streaming and with protocol 1.
type comparison struct {
	t                   *testing.T
	admin               *pgx.Conn
	streamed, reference *slotReader
}

// Without autovacuum, no transaction can commit between the ends of the two readers.
var streamingSettings = map[string]string{"logical_decoding_work_mem": "64kB", "max_prepared_transactions": "5", "autovacuum": "off"}

const comparisonSchema = `
drop publication if exists pub;
drop schema public cascade;
create schema public;
create domain label as text;
create table ledger (note text);
alter table ledger alter note set storage external;
create table outbox (id serial primary key, kind label default 'k', payload text);
alter table outbox alter payload set storage external;
create table parted (payload text) partition by list (payload);
create table part (payload text);
create table late (payload text);
create publication pub for table outbox, parted with (publish_via_partition_root)`

// newComparison recreates the tables, runs further statements, and creates the slots.
func newComparison(t *testing.T, srv *pgserver.Server, admin *pgx.Conn, statements ...string) *comparison {
	slottest.Exec(t, admin, "select pg_drop_replication_slot(slot_name) from pg_replication_slots", comparisonSchema)
	slottest.Exec(t, admin, statements...)
	slottest.Exec(t, admin, "select pg_create_logical_replication_slot(name, 'pgoutput') from unnest(array['streamed', 'reference']) name")
	c := &comparison{
		t: t, admin: admin,
		streamed:  &slotReader{t: t, srv: srv, side: admin, name: "streamed", streams: true},
		reference: &slotReader{t: t, srv: srv, side: admin, name: "reference"},
	}
	t.Cleanup(func() {
		for _, r := range []*slotReader{c.streamed, c.reference} {
			if r.stream != nil {
				r.stream.Abort()
			}
		}
	})
	return c
}

// catchUp flushes the WAL with a commit, and lets the streaming reader read all of it.
func (c *comparison) catchUp() (end pglogrepl.LSN) {
	must.OK(c.t, c.admin.QueryRow(c.t.Context(), "insert into ledger values ('') returning pg_current_wal_insert_lsn()::text").Scan(&end))
	c.streamed.readPast(end)
	return end
}

// difference reads both slots to their ends, and is empty if they had the same changes.
func (c *comparison) difference() string {
	c.reference.readPast(c.catchUp())
	c.streamed.disconnect()
	c.reference.disconnect()
	return cmp.Diff(c.reference.changes, c.streamed.changes)
}
