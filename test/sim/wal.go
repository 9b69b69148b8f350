package sim

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/slot/catalog"
)

// row is an outbox row of the schedule.
type row struct {
	ID        string
	Topic     string // the aggregate type
	Aggregate string
	Payload   int // bytes
}

// transaction of the schedule. At its time it commits; its rows were written
// before, among those of others, which shows in their LSNs alone.
type transaction struct {
	At      time.Duration
	Events  []row
	Aborted bool // it only leaves WAL behind
	Foreign int  // bytes of WAL of other tables before it
	Copy    bool // all rows share one LSN
	Early   bool // its rows were written before the last transaction committed
}

// committed is a transaction in the WAL.
type committed struct {
	commit, end pglogrepl.LSN
	at          time.Time
	events      []row
	messages    []message // begin, relation, rows, commit
}

type message struct {
	lsn  pglogrepl.LSN
	data []byte
}

// newCommitted lays a transaction out after end.
func newCommitted(end pglogrepl.LSN, t *transaction, now time.Time) *committed {
	at := end + 8
	rows := at
	if t.Early && end > 400 {
		rows = end - 200 // interleaved with what has committed since
	}
	c := &committed{events: t.Events, at: now}
	c.commit = at + pglogrepl.LSN(40*len(t.Events)) + 8
	c.end = c.commit + 24
	c.messages = append(c.messages, message{rows, beginMessage(c.commit, now, c.commit)})
	if len(t.Events) > 0 {
		c.messages = append(c.messages, message{0, relationMessage})
	}
	for i := range t.Events {
		lsn := rows
		if !t.Copy {
			lsn += pglogrepl.LSN(40 * i)
		}
		c.messages = append(c.messages, message{lsn, insertMessage(&t.Events[i])})
	}
	c.messages = append(c.messages, message{c.commit, commitMessage(c.commit, c.end, now)})
	return c
}

func beginMessage(commit pglogrepl.LSN, at time.Time, xid pglogrepl.LSN) []byte {
	b := binary.BigEndian.AppendUint64([]byte{'B'}, uint64(commit))
	return binary.BigEndian.AppendUint32(appendTime(b, at), uint32(xid))
}

func commitMessage(commit, end pglogrepl.LSN, at time.Time) []byte {
	b := binary.BigEndian.AppendUint64([]byte{'C', 0}, uint64(commit))
	return appendTime(binary.BigEndian.AppendUint64(b, uint64(end)), at)
}

func appendTime(b []byte, at time.Time) []byte {
	return binary.BigEndian.AppendUint64(b, uint64(at.UnixMicro()-946684800*1_000_000))
}

const relationOID = 16384

var outbox = catalog.Table{Schema: "public", Name: "outbox_events"}

func published() *catalog.Published {
	return &catalog.Published{Tables: []catalog.PublishedTable{{Table: outbox, OID: relationOID}}}
}

var columns = []string{"event_id", "aggregate_type", "aggregate_id", "event_type", "payload"}

var relationMessage = func() []byte {
	b := binary.BigEndian.AppendUint32([]byte{'R'}, relationOID)
	b = append(b, "public\x00outbox_events\x00d"...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(columns)))
	for _, c := range columns {
		b = append(b, 0)
		b = append(b, c+"\x00"...)
		b = binary.BigEndian.AppendUint32(b, 25)
		b = binary.BigEndian.AppendUint32(b, 0xffffffff)
	}
	return b
}()

// payload is the same bytes whenever it is asked for.
func (e *row) payload() string { return fmt.Sprintf(`{"id":"%s","pad":"%0*d"}`, e.ID, e.Payload, 0) }

// values are those of the columns.
func (e *row) values() [][]byte {
	return [][]byte{[]byte(e.ID), []byte(e.Topic), []byte(e.Aggregate), []byte("Changed"), []byte(e.payload())}
}

func insertMessage(e *row) []byte {
	b := binary.BigEndian.AppendUint32([]byte{'I'}, relationOID)
	b = append(b, 'N')
	values := e.values()
	b = binary.BigEndian.AppendUint16(b, uint16(len(values)))
	for _, v := range values {
		b = append(b, 't')
		b = binary.BigEndian.AppendUint32(b, uint32(len(v)))
		b = append(b, v...)
	}
	return b
}
