package relay

import (
	"context"
	"math"

	"github.com/walpost/walpost/decoder"
)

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

// submitExtras submits the extra records of a change.
func (p *pump) submitExtras(waiting, delivery context.Context, c *decoder.Change) error {
	if p.extras == nil || c.Transaction == nil || c.Kind == decoder.KindMessage {
		return nil
	}
	for number := 0; ; number++ {
		made, err := p.extras.Extra(waiting, c, number, &p.record)
		at := extraAt(c, number)
		switch t := c.Transaction; {
		case err != nil && p.submitted(t.CommitLSN, at):
			return nil
		case err != nil:
			return p.hold(waiting, c, err)
		case !made:
			return nil
		case p.submitted(t.CommitLSN, at), p.quarantine.Handled(t, at.ordinal()):
		default:
			if err := p.submit(delivery, t, at, p.send); err != nil {
				return err
			}
		}
	}
}
