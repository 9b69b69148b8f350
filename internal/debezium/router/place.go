package router

import (
	"errors"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/sink"
)

// Place says where the record of a row belongs that makes none: the topic and the key
// of the records that have to keep their order with it, behind all transforms. ok is false
// when these cannot be made either, so that there are none; or when Unsure says so.
func (p *Plan) Place(c *decoder.Change) (topic string, key []byte, ok bool) {
	p.unsure = nil
	defer func() {
		if recover() != nil { // Record has logged the same
			topic, key, ok, p.unsure = "", nil, false, errUnsure
		}
	}()
	if p.check(c) != nil {
		return "", nil, false
	}
	// The key must not fail because the rest of the row has used up the limits.
	p.scratch.Budget.Reset()
	if len(p.buf) > keepBytes {
		p.buf = []byte{}
	}
	for _, i := range []int{p.route, p.key, p.fallback} {
		if i >= 0 && p.readField(c, i) != nil {
			return "", nil, false
		}
	}
	topic, err := p.topic(c)
	if err != nil {
		return "", nil, false
	}
	s, v, err := p.keyOf(c)
	if err != nil {
		return "", nil, false
	}
	if p.router.after != nil {
		w := p.placed(c, topic, transform.Datum{Schema: s, Value: *v})
		if w == nil {
			return "", nil, false
		}
		topic, s, v = w.Topic, w.Key.Schema, &w.Key.Value
	}
	p.router.address(topic)
	key, err = p.convert(c, p.router.opt.Key, max(p.key, 0), s, v)
	if reject, is := errors.AsType[*event.Reject](err); is && reject.Passing {
		p.unsure = reject
	}
	return topic, key, err == nil
}

// Topic gives the topic of a row's record without making the record, and also for a row that
// makes none. ok is false where only Record can tell.
func (p *Plan) Topic(c *decoder.Change) (topic string, ok bool) {
	if p.router.renames || p.check(c) != nil {
		return "", false
	}
	p.scratch.Reset()
	if p.readField(c, p.route) != nil {
		return "", false
	}
	topic, err := p.topic(c)
	return topic, err == nil
}

// Unsure says of the row that Place was asked about last why nothing tells which records have to keep their
// order with it; nil: there are none, or it was told. A transform makes the key of a value that cannot be made, or
// walpost has a bug, or the schema registry does not answer. That one is Passing.
func (p *Plan) Unsure() error { return p.unsure }

var errUnsure = errors.New("cannot determine which events must stay in order with this one")

// placed takes topic and key through the transforms behind the router; nil: there is no record.
func (p *Plan) placed(c *decoder.Change, topic string, key transform.Datum) *transform.Record {
	w := &p.work
	w.Topic, w.Partition, w.Key, w.Headers = topic, transform.NoPartition, key, w.Headers[:0]
	names := []string{IDHeader} // predicates ask for them
	for _, h := range p.fronts[0].headers {
		names = append(names, h.Name)
	}
	for _, h := range p.headers {
		names = append(names, h.name)
	}
	for _, name := range names {
		w.Headers = append(w.Headers, transform.Header{Name: name, Made: true, Bytes: []byte{}})
	}
	valued := c.Long == 0
	for _, i := range append([]int{p.payload, p.version}, fieldsOf(p.envelope)...) {
		valued = valued && (i < 0 || p.readField(c, i) == nil)
	}
	if valued {
		s, v, err := p.value(c)
		w.Value, valued = transform.Datum{Schema: s, Value: *v}, err == nil
	}
	if !valued {
		w.Value = transform.Datum{Schema: textSchema, Value: kafkaconnect.Value{Valid: true, Text: true}}
	}
	at := sink.Record{Time: p.router.opt.Now()}
	if p.timestamp < 0 || p.readField(c, p.timestamp) == nil {
		_ = p.time(c, &at) // a time that no record can have says nothing
	}
	w.Millis = at.Time.UnixMilli()
	keep, sure := p.router.after.Place(w, valued)
	if !sure {
		p.unsure = errUnsure
	}
	if !keep || !sure {
		return nil
	}
	if fault, _ := p.router.fault(w.Topic); fault != "" {
		return nil
	}
	return w
}

func fieldsOf(targets []target) (fields []int) {
	for _, t := range targets {
		fields = append(fields, t.field)
	}
	return fields
}

// Columns names the columns by which the events of a table are found.
func (p *Plan) Columns() route.Columns {
	name := func(i int) string {
		if i < 0 {
			return ""
		}
		return p.fields[i].column.Name
	}
	return route.Columns{ID: name(p.id), AggregateType: name(p.route), AggregateID: name(p.key), Payload: name(p.payload)}
}

// PartitionColumn names the column that gives a record's partition, or is empty.
func (p *Plan) PartitionColumn() string {
	if p.partition < 0 || p.router.opt.Server {
		return ""
	}
	return p.fields[p.partition].column.Name
}
