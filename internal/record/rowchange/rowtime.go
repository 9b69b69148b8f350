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
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// datedAge is the age from which a backfilled row gets its time as a header. Younger rows keep their streamed form.
const datedAge = 24 * time.Hour

// Dater adds their rows' time to a backfill's records. Such a record has a new timestamp, so a consumer that has swept
// the event's id would take it for a new event. The zero value adds nothing.
type Dater struct {
	column    tablescan.TimeColumn
	typeOID   uint32                // of the column; 0 if there is none
	zone      *time.Location        // of values without an offset
	converter route.HeaderConverter // may be nil
}

// unknownZone gives a time without an offset its earliest meaning. With a later one, a swept event could pass the floor.
var unknownZone = time.FixedZone("", int(zone.MaxAhead.Seconds()))

// NewDater returns the Dater of a table.
func NewDater(table *catalog.Definition, column tablescan.TimeColumn, translator route.Translator) Dater {
	if column.Index < 0 {
		return Dater{}
	}
	c := table.Columns[column.Index]
	d := Dater{column: column, typeOID: cmp.Or(c.BaseOID, c.TypeOID), zone: unknownZone}
	d.converter, _ = translator.(route.HeaderConverter)
	if configured, err := time.LoadLocation(table.TimeZone); err == nil && table.TimeZone != "" {
		d.zone = configured
	}
	return d
}

// AddRowTime adds codec.RowTimeHeader to the record of a row that was older than a day when its table was read. It also
// sets the record's Committed, if the server has dated the row.
func (d Dater) AddRowTime(c *decoder.Change, rec *sink.Record) {
	rec.Committed = time.Time{}
	if d.typeOID == 0 {
		return
	}
	written, ok := event.RowTime(d.typeOID, c.New[d.column.Index].Data, d.zone)
	if !ok {
		return
	}
	age := c.Transaction.CommitTime.Sub(written)
	if d.column.ByServer && age >= 0 { // a time in the future is the application's
		rec.Committed = written
	}
	if age <= datedAge || slices.ContainsFunc(rec.Headers, codec.IsRowTime) { // an operator's replacement may have it
		return
	}
	value := written.UTC().AppendFormat(nil, time.RFC3339Nano)
	if d.converter != nil {
		value = d.converter.ConvertHeader(value)
	}
	rec.Headers = append(rec.Headers, sink.Header{Name: codec.RowTimeHeader, Value: value})
}
