package relay

import (
	"fmt"
	"math"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// position locates the newest record that the pump has submitted. It outlives a session: the server sends again what
// was not confirmed, and the pump skips everything up to here.
type position struct {
	commit pglogrepl.LSN
	place  place
	events int    // the number of the transaction's events so far
	tx     uint32 // the transaction's number in the tracker; zero once it is sealed
}

// includes reports whether the record at that place was submitted.
func (p *position) includes(commit pglogrepl.LSN, at place) bool {
	return commit < p.commit || commit == p.commit && at <= p.place
}

// isOpen reports whether a transaction has been submitted in part.
func (p *position) isOpen() bool { return p.tx != 0 }

// isOpenBefore reports whether a stream at lsn has passed the open transaction, and so will not complete it.
func (p *position) isOpenBefore(lsn pglogrepl.LSN) bool { return p.isOpen() && p.commit < lsn }

func (p *position) advance(to place) {
	p.place = to
	if to&ofEvent == ofEvent {
		p.events++
	}
}

// place of a record in its transaction. An event has the place of its row. Some translators
// make extra records beside the events. Their places are before all rows, at a row, or after
// all rows.
type place uint64

const (
	placeBits  = 3 // of the number at a row; the event is the last
	ofEvent    = 1<<placeBits - 1
	placeOfEnd = place(math.MaxUint32) << placeBits
)

// eventAt is the place of the event of a row.
func eventAt(ordinal uint32) place { return place(ordinal)<<placeBits | ofEvent }

// extraAt is the place of an extra record.
func extraAt(c *decoder.Change, number int) place {
	at := place(c.Ordinal) << placeBits
	if c.Kind == decoder.KindCommit {
		at = placeOfEnd
	}
	return at + place(number) + 1
}

// ordinal is a number that tells the records of a transaction apart. An event has the ordinal
// of its row.
func (p place) ordinal() uint32 {
	row, number := uint32(p>>placeBits), p&ofEvent
	if number == ofEvent {
		return row
	}
	return row ^ uint32(number)<<30 // there are three at most
}

// incompleteTransactionError reports a stream that continues after a transaction of which it has sent only a part.
type incompleteTransactionError struct{ missing, got pglogrepl.LSN }

func (e *incompleteTransactionError) Error() string {
	return fmt.Sprintf("gap in the stream: the transaction committing at %s was received in part and is not sent again; the server continues at %s", e.missing, e.got)
}

func (e *incompleteTransactionError) Remedy() *problem.Remedy {
	return problem.Do("restart walpost").
		Or("If this recurs, the slot's WAL differs from what was read before: compare the table with Kafka using %q", walpost.Verify)
}
