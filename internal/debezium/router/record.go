package router

import (
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/expand"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/sink"
)

// Record makes a record of a change, if it makes one. What rec points to is valid
// until the plan's next call, and no longer than c. The error is an *event.Reject
// for a row at which Debezium would fail; rec is then not to be used. Of rec's Tag
// nothing is touched.
func (p *Plan) Record(c *decoder.Change, rec *sink.Record) (made bool, err error) {
	defer p.router.rejectPanic(&err, func(text, hint string) *event.Reject { return p.reject(c, "", text, hint) })
	if c.Kind != decoder.KindInsert && c.Kind != decoder.KindUpdate {
		return false, nil
	}
	if err := p.check(c); err != nil {
		return false, err
	}
	p.snapshot = false
	if c.Kind == decoder.KindUpdate {
		return p.update(c, rec)
	}
	return p.publish(c, nil, rec)
}

// SnapshotRow makes a record of a row that a snapshot read, and that is in c as an
// insert.
func (p *Plan) SnapshotRow(c *decoder.Change, rec *sink.Record) (made bool, err error) {
	defer p.router.rejectPanic(&err, func(text, hint string) *event.Reject { return p.reject(c, "", text, hint) })
	if err := p.check(c); err != nil {
		return false, err
	}
	p.snapshot = true
	return p.publish(c, nil, rec)
}

func (p *Plan) check(c *decoder.Change) error {
	if c.Relation != p.rel || len(c.New) != len(p.rel.Columns) || c.Old != nil && len(c.Old) != len(p.rel.Columns) {
		return fmt.Errorf("table %s at %s: the table's column mapping does not match this %s", p.table, c.LSN, c.Kind)
	}
	return nil
}

// publish makes the record of c.New; old is the tuple before a change of the key.
func (p *Plan) publish(c *decoder.Change, old []decoder.Value, rec *sink.Record) (bool, error) {
	p.reset(rec)
	front := &p.fronts[0]
	if old != nil {
		front = &p.fronts[1]
	}
	if front.fate != Routed {
		return false, nil
	}
	if err := p.read(c); err != nil {
		return false, err
	}
	if err := p.time(c, rec); err != nil {
		return false, err
	}
	if err := p.place(c, front, old, rec); err != nil {
		return false, err
	}
	s, v, err := p.value(c)
	if err != nil {
		return false, err
	}
	if rec.Topic, err = p.topic(c); err != nil {
		return false, err
	}
	if p.router.after != nil {
		return p.transformed(c, rec, s, *v)
	}
	o := &p.router.opt
	keySchema, key, err := p.keyOf(c)
	if err != nil {
		return false, err
	}
	p.router.address(rec.Topic)
	if rec.Key, err = p.convert(c, o.Key, max(p.key, 0), keySchema, key); err != nil {
		return false, err
	}
	if rec.Value, err = p.convert(c, o.Value, p.payload, s, v); err != nil {
		return false, err
	}
	p.router.number(rec)
	return true, nil
}

// keyOf gives the record's key.
func (p *Plan) keyOf(c *decoder.Change) (*kafkaconnect.Schema, *kafkaconnect.Value, error) {
	if p.key < 0 {
		return textSchema, &nullValue, nil
	}
	s, v := p.schema(p.key), p.get(p.key)
	if v.Valid || p.fallback < 0 {
		return s, v, nil
	}
	// The schema stays that of the column that is NULL.
	other := p.schema(p.fallback)
	if v = p.get(p.fallback); v.Valid && (other.Type != s.Type || logical(other) != logical(s)) {
		return nil, v, p.reject(c, p.fields[p.fallback].column.Name, "the row has no key, and this fallback key column has an incompatible type",
			"set "+p.fields[p.key].column.Name+" in every row")
	}
	return s, v, nil
}

// read converts the columns, the id first: it names the row in all that follows.
func (p *Plan) read(c *decoder.Change) error {
	if err := p.readField(c, p.id); err != nil {
		return err
	}
	p.eventID = nil
	if v := &c.New[p.fields[p.id].index]; v.Kind == decoder.Text {
		p.eventID = v.Data
	} else if d := p.get(p.id); d.Valid && p.schema(p.id).Type == kafkaconnect.String {
		p.eventID = d.Bytes
	}
	for i := range p.fields {
		if i == p.id {
			continue
		}
		if err := p.readField(c, i); err != nil {
			return err
		}
	}
	return nil
}

func (p *Plan) readField(c *decoder.Change, i int) error {
	f := p.fields[i]
	v := c.New[f.index]
	if v.Kind == decoder.Text && f.column.Verbatim() { // most columns; it saves copying the Value at each return
		f.value.Valid, f.value.Bytes = true, v.Data
		return nil
	}
	if v.Kind == decoder.Unchanged {
		v = unchanged(c, f)
	}
	var err error
	f.value, err = p.convertText(c, f, v, &p.scratch)
	return err
}

// unchanged is what stands for a TOASTed value that an update did not touch, and that is
// not in it. The old tuple has it if the replica identity is full.
func unchanged(c *decoder.Change, f *field) decoder.Value {
	switch {
	case c.Old != nil && c.Old[f.index].Kind == decoder.Text:
		return c.Old[f.index]
	case c.Kind == decoder.KindUpdate && f.placeholder != nil:
		return decoder.Value{Kind: decoder.Text, Data: f.placeholder}
	}
	return decoder.Value{Kind: decoder.Unchanged}
}

// convertText makes the value of a column's text.
func (p *Plan) convertText(c *decoder.Change, f *field, v decoder.Value, s *column.Scratch) (kafkaconnect.Value, error) {
	switch v.Kind {
	case decoder.Text, decoder.Null:
	case decoder.Unchanged:
		return kafkaconnect.Value{}, p.reject(c, f.column.Name, "its value was not sent (unchanged TOAST)",
			"alter the table to replica identity full, so that a change of the primary key sends all columns")
	default:
		return kafkaconnect.Value{}, p.reject(c, f.column.Name, "its value arrived in binary format, which walpost did not request",
			"check that no proxy alters the replication stream")
	}
	lost := len(s.Lost)
	value, err := f.column.Value(s, v.Data, v.Kind == decoder.Null)
	if err != nil {
		return value, p.failed(c, f.column.Name, err)
	}
	if len(s.Lost) > lost {
		log := p.router.log.Warn
		if f.warned {
			log = p.router.log.Debug
		}
		f.warned = true
		log("cannot convert a value; publishing null, as Debezium does", zap.String("table", p.table),
			zap.ByteString("event_id", p.eventID), zap.Error(s.Lost[lost]))
	}
	return value, nil
}

// get is Connect's generic getter: a default takes the place of null.
func (p *Plan) get(i int) *kafkaconnect.Value {
	f := p.fields[i]
	if standard := f.column.Schema.Default; !f.value.Valid && standard != nil {
		return standard
	}
	return &f.value
}

// nullValue is a null to point to. Nothing changes it.
var nullValue kafkaconnect.Value

func (p *Plan) schema(i int) *kafkaconnect.Schema { return p.fields[i].column.Schema }

// time sets the record's timestamp.
func (p *Plan) time(c *decoder.Change, rec *sink.Record) error {
	rec.Time = p.router.opt.Now()
	idIsKey := len(p.primary) == 1 && p.primary[0] == p.id // otherwise only the timestamp may distinguish two events
	if (p.router.stamps || !idIsKey) && c.Transaction != nil && !c.Transaction.CommitTime.IsZero() {
		rec.Time = c.Transaction.CommitTime // the same when the row comes again, so that its record is
	}
	if p.timestamp < 0 || p.router.opt.Server {
		return nil
	}
	v := p.fields[p.timestamp].value
	if !v.Valid {
		return nil
	}
	switch ms := v.Int / p.millis; {
	case ms >= 0:
		rec.Time, rec.Dated = time.UnixMilli(ms), true
	case ms < -1: // Connect takes -1 for no timestamp
		return p.reject(c, p.fields[p.timestamp].column.Name, "a record's timestamp cannot be before 1970",
			"correct the row, or choose another column in table.field.event.timestamp")
	}
	return nil
}

// place adds the headers and sets the partition.
func (p *Plan) place(c *decoder.Change, front *headerPrefix, old []decoder.Value, rec *sink.Record) error {
	rec.Headers = append(rec.Headers, front.headers...)
	if front.oldKey >= 0 {
		var err error
		if rec.Headers[front.oldKey].Value, err = p.oldKeyOf(c, old); err != nil {
			return err
		}
	}
	if err := p.addHeader(c, rec, IDHeader, p.id); err != nil {
		return err
	}
	for _, h := range p.headers {
		if err := p.addHeader(c, rec, h.name, h.field); err != nil {
			return err
		}
	}
	if p.trace >= 0 {
		p.addTraceContext(c, rec, len(front.headers))
	}
	if p.partition < 0 || p.router.opt.Server {
		return nil
	}
	v := p.fields[p.partition].value
	switch {
	case !v.Valid:
	case v.Int < 0:
		return p.reject(c, p.fields[p.partition].column.Name, fmt.Sprintf("partition %d does not exist", v.Int),
			"use an existing partition number, or NULL to partition by key")
	default:
		rec.Partition = int32(v.Int)
	}
	return nil
}

func (p *Plan) addHeader(c *decoder.Change, rec *sink.Record, name string, i int) error {
	value, err := p.convert(c, p.router.opt.Header, i, p.schema(i), p.get(i))
	if err != nil || value == nil && p.router.opt.Server {
		return err
	}
	rec.Headers = append(rec.Headers, sink.Header{Name: name, Value: value})
	return nil
}

// convert serializes into the plan's buffer; nil is Kafka's null.
func (p *Plan) convert(c *decoder.Change, converter kafkaconnect.Converter, i int, s *kafkaconnect.Schema, v *kafkaconnect.Value) ([]byte, error) {
	start := len(p.buf)
	out, null, err := converter.Convert(p.buf, s, *v)
	if len(out) > p.router.maxRecord {
		err = kafkaconnect.ErrTooLarge
	}
	if err != nil {
		return nil, p.failed(c, p.fields[i].column.Name, err)
	}
	p.buf = out
	if null {
		return nil, nil
	}
	return out[start:len(out):len(out)], nil
}

// value is the record's value: payload, envelope or nothing.
func (p *Plan) value(c *decoder.Change) (s *kafkaconnect.Schema, v *kafkaconnect.Value, err error) {
	s, v = p.schema(p.payload), p.get(p.payload)
	if p.router.expander != nil {
		if s, p.made, err = p.expand(c, s, *v); err != nil {
			return nil, &nullValue, err
		}
		v = &p.made
	}
	tombstone := p.router.opt.TombstoneEmpty && empty(s, *v)
	// A tombstone has no envelope, but Debezium makes it before it looks.
	if p.router.enveloped {
		if s, p.made, err = p.wrap(c, s, *v); err != nil {
			return nil, &nullValue, err
		}
		v = &p.made
	}
	if tombstone {
		return nil, &nullValue, nil
	}
	return s, v, nil
}

func (p *Plan) expand(c *decoder.Change, s *kafkaconnect.Schema, v kafkaconnect.Value) (*kafkaconnect.Schema, kafkaconnect.Value, error) {
	if !v.Valid {
		return s, v, nil
	}
	if s.Type != kafkaconnect.String {
		p.warnUnexpanded("payload is not a string and is not expanded", nil)
		return s, v, nil
	}
	schema, value, outcome, err := p.router.expander.Expand(v.Bytes)
	if err := p.router.dropDerived(); err != nil {
		return nil, v, err
	}
	if outcome == expand.TooLarge {
		return nil, v, p.failed(c, p.fields[p.payload].column.Name, err)
	}
	if outcome == expand.Kept {
		schema, value = s, v
	}
	if outcome != expand.Expanded {
		p.warnUnexpanded("payload is not expanded", err)
	}
	return schema, value, nil
}

// warnUnexpanded logs that the current event is not expanded: as a warning the first time, and then as a debug message.
func (p *Plan) warnUnexpanded(message string, err error) {
	log := p.router.log.Warn
	if p.expansionWarned {
		log = p.router.log.Debug
	}
	p.expansionWarned = true
	log(message, zap.String("table", p.table), zap.ByteString("event_id", p.eventID), zap.Error(err))
}

// empty is Debezium's test for a tombstone: null, or a string of blanks. Of all
// other objects Java prints something.
func empty(s *kafkaconnect.Schema, v kafkaconnect.Value) bool {
	if !v.Valid {
		return true
	}
	if !v.Text && s.Type != kafkaconnect.String {
		return false
	}
	for _, c := range v.Bytes {
		if c > ' ' {
			return false
		}
	}
	return true
}

func (p *Plan) topic(c *decoder.Change) (string, error) {
	v, column := &p.fields[p.route].value, p.fields[p.route].column.Name
	if !v.Valid {
		return "", p.reject(c, column, "NULL in the column that selects the topic", "make the column NOT NULL; the router ignores the column's default here")
	}
	budget := kafkaconnect.Budget{Limit: p.router.opt.ExpandLimit}
	if err := budget.Spend(len(v.Bytes) * matchCost); err != nil {
		return "", p.failed(c, column, err)
	}
	topic, fault, hint := p.router.topics.of(v.Bytes)
	if fault != "" {
		return "", p.reject(c, column, fault, hint)
	}
	return topic, nil
}

// failed is the fault of a column, a converter or a transform.
func (p *Plan) failed(c *decoder.Change, column string, err error) error {
	reject := p.reject(c, column, err.Error(), "correct the row")
	reject.Err = problem.WithHint(reject.Err, problem.RemedyOf(err))
	reject.Passing, reject.TooLarge = passing(err), errors.Is(err, kafkaconnect.ErrTooLarge)
	reject.SchemaRefused = isSchemaRefused(err)
	return reject
}

func (p *Plan) reject(c *decoder.Change, column, text, hint string) *event.Reject {
	r := &event.Reject{Table: p.table, Column: column, EventID: string(p.eventID), LSN: c.LSN, Err: problem.New(text, hint)}
	if c.Transaction != nil {
		r.LSN = c.Transaction.CommitLSN
	}
	return r
}
