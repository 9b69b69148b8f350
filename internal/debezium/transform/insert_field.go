package transform

import (
	"strings"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// insertField appends fields with what is known about the record.
type insertField struct {
	side                               side
	topic, partition, timestamp, fixed inserted
	value, topicText                   []byte
	defaults                           bool
	schemas                            cache[*kafkaconnect.Schema]
	list                               []kafkaconnect.Value
}

// inserted is a field that is appended; with an empty name it is not.
type inserted struct {
	name     string
	optional bool
}

func newInsertField(s *settings) transform {
	t := &insertField{side: s.side}
	for _, o := range []struct {
		name string
		into *inserted
	}{{"topic.field", &t.topic}, {"partition.field", &t.partition}, {"timestamp.field", &t.timestamp}, {"static.field", &t.fixed}} {
		name, _ := s.text(o.name)
		if field, required := strings.CutSuffix(name, "!"); required {
			*o.into = inserted{field, false}
		} else {
			*o.into = inserted{strings.TrimSuffix(name, "?"), true}
		}
	}
	if _, set := s.text("offset.field"); set {
		s.fail("offset.field", "a record has no offset before it is written, so Debezium's task fails", "remove it")
	}
	if t.topic.name+t.partition.name+t.timestamp.name+t.fixed.name == "" {
		s.fail("", "it inserts nothing, which Kafka Connect does not accept",
			"set static.field and static.value, or remove the transform")
	}
	value, set := s.text("static.value")
	if t.value = []byte(value); t.fixed.name != "" && !set {
		s.fail("static.field", "there is no static.value, which Kafka Connect does not accept", "add static.value")
	}
	t.defaults = s.defaults()
	return t
}

func (t *insertField) apply(r *Record) (bool, error) {
	d := t.side.of(r)
	if !d.Value.Valid {
		return true, nil
	}
	if err := needStruct(d, "field insertion"); err != nil {
		return false, err
	}
	s, err := t.schemas.get(d.Schema, func() (*kafkaconnect.Schema, error) {
		out := t.schema(d.Schema)
		return out, distinct(out)
	})
	if err != nil {
		return false, err
	}
	t.list = emptied(t.list)
	for i := range d.Schema.Fields {
		t.list = append(t.list, member(d, i, t.defaults))
	}
	if t.topic.name != "" {
		t.topicText = append(t.topicText[:0], r.Topic...)
		t.list = append(t.list, kafkaconnect.Value{Valid: true, Bytes: t.topicText})
	}
	if t.partition.name != "" {
		v := kafkaconnect.Value{Valid: true, Int: int64(r.Partition)}
		if r.Partition == NoPartition {
			v = kafkaconnect.Value{}
		}
		t.list = append(t.list, v)
	}
	if t.timestamp.name != "" {
		t.list = append(t.list, kafkaconnect.Value{Valid: true, Int: r.Millis})
	}
	if t.fixed.name != "" {
		t.list = append(t.list, kafkaconnect.Value{Valid: true, Bytes: t.value})
	}
	*d = Datum{s, kafkaconnect.Value{Valid: true, List: t.list}}
	return true, nil
}

func (t *insertField) schema(s *kafkaconnect.Schema) *kafkaconnect.Schema {
	out := basics(s, kafkaconnect.Struct)
	out.Fields = append(out.Fields, s.Fields...)
	add := func(f inserted, schema *kafkaconnect.Schema) {
		if f.name != "" {
			out.Fields = append(out.Fields, kafkaconnect.Field{Name: f.name, Schema: schema})
		}
	}
	add(t.topic, optional(kafkaconnect.String, t.topic.optional))
	add(t.partition, optional(kafkaconnect.Int32, t.partition.optional))
	add(t.timestamp, logicalType(kafkaconnect.Int64, kafkaconnect.NameTimestamp, t.timestamp.optional))
	add(t.fixed, optional(kafkaconnect.String, t.fixed.optional))
	return out
}
