package quarantine

import (
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/sink"
)

// recordOf is RecordOf, corrected for entries of older releases, whose time can look as if the application had
// chosen it.
func (q *Keeper) recordOf(was *checkpoint.Quarantined) *sink.Record {
	r := RecordOf(was)
	r.Dated = r.Dated && !q.opt.Undated
	return r
}

// late copies the header that marks an event which had been discarded.
func late(r *sink.Record, was *checkpoint.Quarantined) *sink.Record {
	for _, h := range was.Headers {
		if r != nil && h.Name == checkpoint.LateHeader {
			r.Headers = append(r.Headers, sink.Header(h))
		}
	}
	return r
}

// digest identifies an event by its content. It ignores the position stored in a row that made no record, because
// the same row has another position when it comes from the table.
func digest(r *sink.Record, row bool) [16]byte {
	if row {
		of := *r
		of.Value = rowchange.WithoutPosition(r.Value)
		r = &of
	}
	return sink.Digest(r)
}

// eventName returns the table and the id of a record, or of a row that made none.
func (q *Keeper) eventName(r *sink.Record, row bool) (name checkpoint.EventName) {
	translator := q.translator
	if tables := translator.Tables(); int(r.Tag.Source) < len(tables) {
		name.Table = tables[r.Tag.Source]
	}
	if row { // it has not made the record
		translator = nil
	}
	name.ID = route.EventID(translator, r.Headers)
	return name
}

// nameOf identifies a key across topics.
func nameOf(topic string, key []byte) string { return topic + "\x00" + string(key) }

// Allowed returns an error if the configuration forbids a topic that the store names.
func (q *Keeper) Allowed(topic string) error {
	if q.opt.Refused == nil {
		return nil
	}
	return q.opt.Refused(topic)
}

// RecordOf gives an event as it is sent from quarantine.
func RecordOf(q *checkpoint.Quarantined) *sink.Record {
	r := &sink.Record{Topic: q.Topic, Partition: q.Partition, Key: q.Key, Value: q.Value, Time: q.Time}
	r.Dated = stored.TimeWasChosen(q.Time, q.Committed)
	r.Headers = slices.Grow(r.Headers, len(q.Headers))
	for _, h := range q.Headers {
		r.Headers = append(r.Headers, sink.Header(h))
	}
	return r
}
