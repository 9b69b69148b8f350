package rowchange

import (
	"cmp"
	"slices"
	"time"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/zone"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// datedAge is the age from which a backfilled row gets its time as a header. Younger rows keep their streamed form.
const datedAge = 24 * time.Hour

// Dater adds their rows' time to a backfill's records. Such a record has a new timestamp, so a consumer that has swept
// the event's id would take it for a new event. The zero value adds nothing.
type Dater struct {
	column    int
	typeOID   uint32                // of the column; 0 if there is none
	zone      *time.Location        // of values without an offset
	converter route.HeaderConverter // may be nil
}

// unknownZone gives a time without an offset its earliest meaning. With a later one, a swept event could pass the floor.
var unknownZone = time.FixedZone("", int(zone.MaxAhead.Seconds()))

// NewDater returns the Dater of a table, whose column of that index records when a row was written. -1 means none.
func NewDater(table *slot.Definition, column int, translator route.Translator) Dater {
	if column < 0 {
		return Dater{}
	}
	c := table.Columns[column]
	d := Dater{column: column, typeOID: cmp.Or(c.BaseOID, c.TypeOID), zone: unknownZone}
	d.converter, _ = translator.(route.HeaderConverter)
	if configured, err := time.LoadLocation(table.TimeZone); err == nil && table.TimeZone != "" {
		d.zone = configured
	}
	return d
}

// AddRowTime adds codec.RowTimeHeader to the record of a row that was older than a day when its table was read.
func (d Dater) AddRowTime(c *decoder.Change, rec *sink.Record) {
	if d.typeOID == 0 || slices.ContainsFunc(rec.Headers, codec.IsRowTime) { // an operator's replacement may have it
		return
	}
	written, ok := event.RowTime(d.typeOID, c.New[d.column].Data, d.zone)
	if !ok || c.Transaction.CommitTime.Sub(written) <= datedAge {
		return
	}
	value := written.UTC().AppendFormat(nil, time.RFC3339Nano)
	if d.converter != nil {
		value = d.converter.ConvertHeader(value)
	}
	rec.Headers = append(rec.Headers, sink.Header{Name: codec.RowTimeHeader, Value: value})
}
