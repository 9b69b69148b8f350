package router_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/router"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
)

// behind is a transform of Kafka's behind the router.
func behind(class string, pairs ...string) transform.Config {
	c := transform.Config{Alias: class, Class: "org.apache.kafka.connect.transforms." + class, Options: map[string]string{}}
	for i := 0; i < len(pairs); i += 2 {
		c.Options[pairs[i]] = pairs[i+1]
	}
	return c
}

// TestPlaceOfABrokenRow: the value cannot be made. Transforms of topic and key need none; where one makes the key
// of the value, the relay does not know what has to wait for the row.
func TestPlaceOfABrokenRow(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		transform transform.Config
		topic     string
		unsure    bool
	}{
		"topic":            {behind("RegexRouter", "regex", ".*", "replacement", "shop"), "shop", false},
		"value":            {behind("MaskField$Value", "fields", "n"), "outbox.event.User", false},
		"key of the value": {behind("ValueToKey", "fields", "n"), "", true},
	} {
		o := config(t, "table.expand.json.payload", "true")
		o.After, o.ExpandLimit = []transform.Config{test.transform}, kafkaconnect.ValueCost
		b := setup(t, o, usual)
		row := usualRow()
		row[4] = `{"n":"` + strings.Repeat("x", 1<<16) + `"}`
		if _, err := b.insert(row); err == nil {
			t.Fatalf("%s: a record was made", name)
		}
		topic, key, ok := b.plan.Place(b.change(decoder.KindInsert, nil, row))
		if topic != test.topic || ok == test.unsure || ok && string(key) != row[2] || (b.plan.Unsure() != nil) != test.unsure {
			t.Errorf("%s: topic %q, key %q, %t, unsure: %v", name, topic, key, ok, b.plan.Unsure())
		}
	}
}

// away is a converter whose registry does not answer.
type away struct{}

func (away) Convert(dst []byte, _ *kafkaconnect.Schema, _ kafkaconnect.Value) ([]byte, bool, error) {
	return dst, false, &kafkaconnect.Error{Converter: "AvroConverter", Err: errors.New("no answer"), Passing: true}
}
func (away) Check(*kafkaconnect.Schema) error { return nil }
func (away) SchemaID() codec.SchemaID         { return codec.SchemaID{} }
func (away) WritesLatest() bool               { return false }
func (away) IDVaries() bool                   { return false }
func (away) WritesJSON() bool                 { return false }
func (away) LacksSchema() bool                { return false }
func (away) Topic(string)                     {}
func (away) Headers() []codec.Header          { return nil }

// TestI2PlaceWithoutARegistry: the value cannot be made, and no registry gives the number that is in the key. The row has a
// place all the same, which is known when the registry answers.
func TestI2PlaceWithoutARegistry(t *testing.T) {
	t.Parallel()
	o := config(t, "table.expand.json.payload", "true")
	o.ExpandLimit, o.Key = kafkaconnect.ValueCost, away{}
	b := setup(t, o, usual)
	row := usualRow()
	row[4] = `{"n":"` + strings.Repeat("x", 1<<16) + `"}`
	if _, err := b.insert(row); reject(t, err).Passing {
		t.Fatalf("the value is not at fault: %v", err)
	}
	_, _, ok := b.plan.Place(b.change(decoder.KindInsert, nil, row))
	if why, is := errors.AsType[*event.Reject](b.plan.Unsure()); ok || !is || !why.Passing {
		t.Errorf("place known: %t; unsure: %v", ok, b.plan.Unsure())
	}
}

// TestPlace: a row that makes no record has the place of one that does, also where
// Debezium 1.x finds no column for the key, or takes another one.
func TestPlace(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(*router.Options)
		row    []string
		want   route.Columns
	}{
		"usual": {func(*router.Options) {}, usualRow(), route.Columns{ID: "id", AggregateType: "aggregatetype", AggregateID: "aggregateid"}},
		"1.x without a key": {func(o *router.Options) { o.Early, o.FieldEventKey, o.FieldEventPayloadID = true, "", "none" }, usualRow(),
			route.Columns{ID: "id", AggregateType: "aggregatetype"}},
		"1.x, payload id": {func(o *router.Options) { o.Early, o.FieldEventKey, o.FieldEventPayloadID = true, "", "aggregateid" }, usualRow(),
			route.Columns{ID: "id", AggregateType: "aggregatetype", AggregateID: "aggregateid"}},
		"1.x, the key is NULL": {func(o *router.Options) {
			o.Early, o.FieldEventKey, o.FieldEventPayloadID = true, "other", "aggregateid"
		}, usualRow(null),
			route.Columns{ID: "id", AggregateType: "aggregatetype", AggregateID: "other"}},
		"transforms": {func(o *router.Options) {
			o.After = []transform.Config{
				behind("RegexRouter", "regex", `outbox\.event\.(.*)`, "replacement", "shop.$1"),
				behind("TimestampRouter", "topic.format", "${topic}-${timestamp}", "timestamp.format", "yyyy"),
				behind("HoistField$Key", "field", "id"), behind("ExtractField$Key", "field", "id"),
			}
		}, usualRow(), route.Columns{ID: "id", AggregateType: "aggregatetype", AggregateID: "aggregateid"}},
		"a key of the value": {func(o *router.Options) {
			o.After = []transform.Config{behind("HoistField$Value", "field", "p"), behind("ValueToKey", "fields", "p"), behind("ExtractField$Key", "field", "p")}
		}, usualRow(), route.Columns{ID: "id", AggregateType: "aggregatetype", AggregateID: "aggregateid"}},
	} {
		o := config(t)
		test.change(&o)
		columns := usual
		if len(test.row) > len(usual) {
			columns = with(col{name: "other", typ: varchar})
		}
		b := setup(t, o, columns)
		rec := b.must(test.row)
		topic, key, ok := b.plan.Place(b.change(decoder.KindInsert, nil, test.row))
		if !ok || topic != rec.Topic || !cmp.Equal(key, rec.Key) {
			t.Errorf("%s: topic %q, key %q, %t; the record has %q, %q", name, topic, key, ok, rec.Topic, rec.Key)
		}
		test.want.Payload = "payload"
		if diff := cmp.Diff(test.want, b.plan.Columns()); diff != "" {
			t.Errorf("%s: columns (-want +got):\n%s", name, diff)
		}
	}
}

// TestTopicAlone: the topic is that of the record, or left to Record where a transform can change it.
func TestTopicAlone(t *testing.T) {
	t.Parallel()
	b := setup(t, config(t), usual)
	if topic, ok := b.plan.Topic(b.change(decoder.KindInsert, nil, usualRow())); !ok || topic != b.must(usualRow()).Topic {
		t.Errorf("topic %q, %t", topic, ok)
	}
	o := config(t)
	o.After = []transform.Config{behind("RegexRouter", "regex", "outbox(.*)", "replacement", "shop$1")}
	b = setup(t, o, usual)
	if topic, ok := b.plan.Topic(b.change(decoder.KindInsert, nil, usualRow())); ok {
		t.Errorf("topic %q, before a transform renames it", topic)
	}
}
