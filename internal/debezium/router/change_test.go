package router_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/router"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// business is a table beside the outbox.
type business struct {
	*bench
	changes *router.Changes
}

func newBusiness(t *testing.T, change func(*router.Options)) *business {
	t.Helper()
	o := config(t, jsonValue...)
	o.Predicate = &transform.Predicate{
		Class: "org.apache.kafka.connect.transforms.predicates.TopicNameMatches", Options: map[string]string{"pattern": "app.db.outbox"},
	}
	change(&o)
	r, err := router.New(o)
	must.OK(t, err)
	b := &business{bench: &bench{t: t, router: r}}
	b.rel, b.table = relation("db", "users", []col{{name: "id*", typ: integer}, {name: "bio", typ: text}})
	if b.changes, err = r.CompileChanges(b.rel, b.table); err != nil {
		t.Fatal(err)
	}
	return b
}

// update gives the value of the record; empty: there is none.
func (b *business) update(old, row []string) string {
	b.t.Helper()
	c := b.change(decoder.KindUpdate, old, row)
	if old == nil {
		c.Old = nil
	}
	var rec sink.Record
	made, err := b.changes.Record(c, 0, &rec)
	must.OK(b.t, err)
	if !made {
		return ""
	}
	return string(rec.Value)
}

// TestReleasesOfChanges: which fields a change event has, and in which order, by version
// (Debezium's SchemaFactory and AbstractSourceInfoStructMaker, at the tags of these releases).
func TestReleasesOfChanges(t *testing.T) {
	t.Parallel()
	const (
		early  = "before after source op ts_ms transaction"
		times  = "before after source op ts_ms ts_us ts_ns transaction"
		now    = "before after source transaction op ts_ms ts_us ts_ns"
		common = "version connector name ts_ms snapshot db sequence "
		place  = "schema table txId lsn xmin"
	)
	for release, want := range map[[3]int][2]string{
		{2, 5}: {early, common + place},
		{2, 6}: {times, common + "ts_us ts_ns " + place},
		{2, 7}: {now, common + "ts_us ts_ns " + place},
		{3, 4}: {now, common + "ts_us ts_ns " + place},
		{3, 5}: {now, common + "ts_us ts_ns " + place + " origin origin_lsn"},
		{}:     {now, common + "ts_us ts_ns " + place + " origin origin_lsn"},
	} {
		b := newBusiness(t, func(o *router.Options) { o.Release = release })
		value := b.update(nil, []string{"1", "new"})
		var parts struct{ Source json.RawMessage }
		must.OK(t, json.Unmarshal([]byte(value), &parts))
		if got := [2]string{members(t, value), members(t, string(parts.Source))}; got != want {
			t.Errorf("%v: got %q, want %q", release, got, want)
		}
	}
}

// TestTopicsWithoutSchema: Debezium's DefaultTopicNamingStrategy knows none, and predicates and names of schemas follow.
func TestTopicsWithoutSchema(t *testing.T) {
	t.Parallel()
	o := config(t, jsonSchema...)
	o.NoSchema = true
	o.Predicate = &transform.Predicate{
		Class: "org.apache.kafka.connect.transforms.predicates.TopicNameMatches", Options: map[string]string{"pattern": `app\.outbox`},
	}
	front, err := router.NewPreRouter(&o)
	if err != nil {
		t.Fatal(err)
	}
	if fate, _ := front.Look("db", "outbox", nil); fate != router.Routed {
		t.Errorf("the outbox: got %v", fate)
	}
	if fate, _ := front.Look("db", "users", nil); fate != router.Raw {
		t.Errorf("another table: got %v", fate)
	}
	o.Predicate, o.Placement = nil, "type:envelope"
	if got := string(setup(t, o, usual).must(usualRow()).Value); !strings.Contains(got, `"name":"app.outbox.User.Value"`) {
		t.Errorf("got %s", got)
	}
}

// members names those of a JSON object, in their order.
func members(t *testing.T, object string) string {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(object))
	var names []string
	if _, err := d.Token(); err != nil {
		t.Fatal(err)
	}
	for d.More() {
		name, err := d.Token()
		must.OK(t, err)
		var value json.RawMessage
		must.OK(t, d.Decode(&value))
		names = append(names, name.(string))
	}
	return strings.Join(names, " ")
}

// TestUnavailableInChanges: a value that was not sent is what the connector says.
func TestUnavailableInChanges(t *testing.T) {
	t.Parallel()
	b := newBusiness(t, func(o *router.Options) { o.Unavailable = "gone" })
	if value := b.update(nil, []string{"1", toast}); !strings.Contains(value, `"bio":"gone"`) {
		t.Errorf("got %s", value)
	}
}

// TestSkipUnchanged: an update that changes no column makes no record where
// skip.messages.without.change says so.
func TestSkipUnchanged(t *testing.T) {
	t.Parallel()
	for _, skip := range []bool{true, false} {
		b := newBusiness(t, func(o *router.Options) { o.SkipUnchanged = skip })
		for name, test := range map[string]struct {
			old, row []string
			skipped  bool
		}{
			"the same":               {[]string{"1", "a"}, []string{"1", "a"}, true},
			"a large value, as well": {[]string{"1", "a"}, []string{"1", toast}, true},
			"changed":                {[]string{"1", "a"}, []string{"1", "b"}, false},
			"to null":                {[]string{"1", ""}, []string{"1", null}, false},
			"no old row":             {nil, []string{"1", "a"}, false},
		} {
			if got := b.update(test.old, test.row) == ""; got != (skip && test.skipped) {
				t.Errorf("%s, skip %v: left out is %v", name, skip, got)
			}
		}
	}
}
