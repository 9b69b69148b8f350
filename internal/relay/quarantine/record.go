package quarantine

import (
	"context"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/sink"
)

// RecordOf returns the record that a release sends for an entry.
func RecordOf(entry *checkpoint.Quarantined) *sink.Record {
	r := &sink.Record{Topic: entry.Topic, Partition: entry.Partition, Key: entry.Key, Value: entry.Value, Time: entry.Time}
	r.Dated = stored.TimeWasChosen(entry.Time, entry.Committed)
	r.Headers = slices.Clone(entry.Headers)
	return r
}

// recordOf is RecordOf, corrected for stored entries whose record time is the commit time cut to milliseconds.
// Such a time looks as if the application chose it.
func (o *Options) recordOf(entry *checkpoint.Quarantined) *sink.Record {
	r := RecordOf(entry)
	r.Dated = r.Dated && !o.Undated
	return r
}

// remake returns the record that a quarantined row yields at present. It keeps the header that marks an event which
// had been discarded. needed is false if the row yields no event any more.
func (o *Options) remake(ctx context.Context, entry *checkpoint.Quarantined) (r *sink.Record, needed bool, err error) {
	r, needed, err = o.Remake(ctx, entry)
	for _, h := range entry.Headers {
		if r != nil && h.Name == checkpoint.LateHeader {
			r.Headers = append(r.Headers, h)
		}
	}
	return r, needed, err
}

// checkTopic returns an error if the configuration forbids a topic that the store names.
func (o *Options) checkTopic(topic string) error {
	if o.Refused == nil {
		return nil
	}
	return o.Refused(topic)
}

// digest identifies an event by its content. It ignores the position stored in a row that yielded no record, because
// the same row has another position when it comes from the table.
func digest(r *sink.Record, isRow bool) [16]byte {
	if isRow {
		stripped := *r
		stripped.Value = rowchange.WithoutPosition(r.Value)
		r = &stripped
	}
	return sink.Digest(r)
}

// stableDigest returns the digest that a record shares with the other sends of its event. As in the deduplication
// scan, a schema id that varies and says nothing about the event is left out.
func (e env) stableDigest(r *sink.Record) [16]byte {
	return dedup.NewHasher().SumWithout(route.ContentOf(r), e.schemaIDs.Redundant)
}

func (e env) idsVary() bool { return e.schemaIDs.Varying != codec.SchemaIDs{} }

// eventName returns the table and the id of a record, or of a row that yielded none.
func eventName(translator route.Translator, r *sink.Record, isRow bool) (name checkpoint.EventName) {
	if tables := translator.Tables(); int(r.Tag.Source) < len(tables) {
		name.Table = tables[r.Tag.Source]
	}
	if isRow { // the translator did not write these headers
		translator = nil
	}
	name.ID = route.EventID(translator, r.Headers)
	return name
}

func positionOf(r *sink.Record) checkpoint.Position {
	return checkpoint.Position{Commit: pglogrepl.LSN(r.Tag.Commit), Ordinal: r.Tag.Ordinal}
}

// keyName identifies a key across topics.
func keyName(topic string, key []byte) string { return topic + "\x00" + string(key) }
