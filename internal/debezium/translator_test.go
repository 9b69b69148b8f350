package debezium

import (
	"encoding/hex"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/router"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// TestTopics: which topics Debezium may have written to, none of them left out.
func TestTopics(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		regex, replacement string
		in, out            []string
	}{
		"default":             {"", "", []string{"outbox.event.order", "outbox.event."}, []string{"outboxXevent.order", "app.outbox.event.order"}},
		"default, written":    {"(?<routedByValue>.*)", "outbox.event.${routedByValue}", []string{"outbox.event.order"}, []string{"order"}},
		"value alone":         {"", "${routedByValue}", []string{"order", "a.b"}, nil},
		"value in the middle": {"", "shop.${routedByValue}.v1", []string{"shop.order.v1"}, []string{"shop.order.v2", "shop.order"}},
		"numbered":            {"(.*)", "shop.$1", []string{"shop.order"}, []string{"order"}},
		"escaped":             {"(.*)", `a\$b.$1`, []string{"a$b.x"}, []string{"a.x"}},
		"constant":            {"", "events", []string{"events"}, []string{"events2"}},
		"part of the value":   {"order-(.*)", "o.$1", []string{"o.x", "x", "anything"}, nil}, // what does not match stays as it is
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			is := topics(&router.Options{TopicRegex: test.regex, TopicReplace: test.replacement})
			for _, topic := range test.in {
				if !is(topic) {
					t.Errorf("%q is left out", topic)
				}
			}
			for _, topic := range test.out {
				if is(topic) {
					t.Errorf("%q is in", topic)
				}
			}
		})
	}
}

// TestTopicsAllowed: no event goes to the other topics, so that they need no look.
func TestTopicsAllowed(t *testing.T) {
	t.Parallel()
	outbox := NewOutbox(Options{Spec: &connectorconfig.Spec{Router: router.Options{TopicReplace: "${routedByValue}"}}, Allow: []string{"shop.*"}})
	if is := outbox.Predecessor.Delivered().Topics; !is("shop.order") || is("billing.invoice") {
		t.Errorf("shop.order %t, billing.invoice %t", is("shop.order"), is("billing.invoice"))
	}
}

// startTranslator starts one for public.out with String converters.
func startTranslator(t *testing.T, change func(*Options), statements ...string) (*Translator, string, error) {
	t.Helper()
	dsn := testkit.Postgres(t, 18).NewDB(t)
	testkit.Exec(t, dsn, append([]string{
		"create table out (id uuid primary key, aggregatetype text, aggregateid text, type text, payload json)",
		"create table second (id uuid primary key, aggregatetype text, aggregateid text, type text, payload json)",
	}, statements...)...)
	config, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	const converter = "org.apache.kafka.connect.storage.StringConverter"
	spec := &connectorconfig.Spec{
		PublicationName: "p", PublicationAutocreate: "filtered", TableInclude: []string{`public\.(out|second)`},
		Key: connectorconfig.ConverterSpec{Class: converter}, Value: connectorconfig.ConverterSpec{Class: converter},
		Header: connectorconfig.ConverterSpec{Class: "org.apache.kafka.connect.storage.SimpleHeaderConverter"},
	}
	spec.Router.TopicPrefix = "app"
	opt := Options{Config: config, Application: "walpost/test", Spec: spec, Slot: "none", JavaVersion: 21, Log: zap.NewNop()}
	if change != nil {
		change(&opt)
	}
	outbox, err := Start(t.Context(), opt)
	if err != nil {
		return nil, dsn, err
	}
	tr, err := outbox.NewTranslator()
	return tr.(*Translator), dsn, err
}

// row is an insert into a table as the stream brings it.
func row(t *testing.T, dsn, table, aggregateType string) *decoder.Change {
	t.Helper()
	def, err := catalog.FindTable(t.Context(), testkit.Connect(t, dsn), catalog.Table{Schema: "public", Name: table})
	must.OK(t, err)
	rel := &decoder.Relation{OID: def.OID, Namespace: "public", Name: table}
	for _, c := range def.Columns {
		rel.Columns = append(rel.Columns, decoder.Column{Name: c.Name, TypeOID: c.TypeOID, TypeMod: c.TypeMod})
	}
	change := &decoder.Change{Kind: decoder.KindInsert, Relation: rel, Transaction: &decoder.Transaction{}, Ordinal: 1}
	for _, v := range []string{"00000000-0000-0000-0000-000000000001", aggregateType, "1", "Created", `{"n":1}`} {
		change.New = append(change.New, decoder.Value{Kind: decoder.Text, Data: []byte(v)})
	}
	return change
}

// TestTranslator: tables are told apart, and a topic that is not allowed makes an
// event that cannot be published.
func TestTranslator(t *testing.T) {
	t.Parallel()
	tr, dsn, err := startTranslator(t, func(o *Options) { o.Allow = []string{"outbox.event.o*"} })
	must.OK(t, err)
	if diff := cmp.Diff([]string{"public.out", "public.second"}, tr.Tables()); diff != "" {
		t.Error(diff)
	}
	for i, name := range []string{"out", "second"} {
		c := row(t, dsn, name, "order")
		table, ok := tr.Lookup("public", name)
		if !ok || table != i {
			t.Fatalf("%s is table %d", name, table)
		}
		plan, err := tr.Compile(t.Context(), c.Relation, table)
		must.OK(t, err)
		var rec sink.Record
		for range 2 { // the second time the topic is known
			publish, err := plan.Record(c, &rec)
			if !publish || err != nil || rec.Topic != "outbox.event.order" || int(rec.Tag.Source) != i {
				t.Errorf("%v, %v: %+v", publish, err, rec)
			}
		}
		if publish, err := plan.(route.SnapshotPlan).SnapshotRecord(c, &rec); !publish || err != nil || int(rec.Tag.Source) != i {
			t.Errorf("snapshot: %v, %v", publish, err)
		}
		other := row(t, dsn, name, "payment")
		other.Relation = c.Relation
		_, err = plan.Record(other, &rec)
		reject, ok := errors.AsType[*event.Reject](err)
		if !ok || reject.EventID != "00000000-0000-0000-0000-000000000001" || reject.Table != "public."+name {
			t.Errorf("got %v", err)
		}
	}
	if _, ok := tr.Lookup("public", "third"); ok {
		t.Error("a table that is not there is known")
	}
}

// TestTranslatorTables: walpost's own list of tables wins, and a pattern that is
// none is refused.
func TestTranslatorTables(t *testing.T) {
	t.Parallel()
	tr, _, err := startTranslator(t, func(o *Options) { o.Tables = []catalog.Table{{Schema: "public", Name: "second"}} })
	must.OK(t, err)
	if diff := cmp.Diff([]string{"public.second"}, tr.Tables()); diff != "" {
		t.Error(diff)
	}
	if _, _, err := startTranslator(t, func(o *Options) { o.Allow = []string{"["} }); err == nil {
		t.Error("a broken pattern was taken")
	}
	if _, _, err := startTranslator(t, func(o *Options) { o.Tables = []catalog.Table{{Schema: "public", Name: "gone"}} }); err == nil {
		t.Error("a table that does not exist was taken")
	}
}

// TestNamed: the topics of the rows that are there, behind a RegexRouter, too.
func TestNamed(t *testing.T) {
	t.Parallel()
	regex := transform.Config{Alias: "r", Class: "org.apache.kafka.connect.transforms.RegexRouter", Options: map[string]string{"regex": "(.*)", "replacement": "shop.$1"}}
	stamped := transform.Config{Alias: "s", Class: "org.apache.kafka.connect.transforms.TimestampRouter", Options: map[string]string{}}
	for name, test := range map[string]struct {
		after []transform.Config
		want  map[string]bool
	}{
		"plain":     {nil, map[string]bool{"order": true, "payment": true}},
		"renamed":   {[]transform.Config{regex}, map[string]bool{"shop.order": true, "shop.payment": true}},
		"by a time": {[]transform.Config{stamped}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tr, dsn, err := startTranslator(t, func(o *Options) {
				o.Spec.Router.TopicReplace, o.Spec.Router.After = "${routedByValue}", test.after
			}, "insert into out select gen_random_uuid(), 'order', n, 'x', '{}' from generate_series(1, 3) n", "insert into second values (gen_random_uuid(), 'payment', 1, 'x', '{}')")
			must.OK(t, err)
			var tables []*catalog.Definition
			for _, table := range tr.Selected() {
				def, err := catalog.FindTable(t.Context(), testkit.Connect(t, dsn), table)
				must.OK(t, err)
				tables = append(tables, def)
			}
			got, err := tr.Named(t.Context(), tables)
			must.OK(t, err)
			if diff := cmp.Diff(test.want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestAdoptDroppedTable: the lists select a table that was dropped after its rows were written. These make events, as
// those of the other tables do.
func TestAdoptDroppedTable(t *testing.T) {
	t.Parallel()
	tr, dsn, err := startTranslator(t, func(o *Options) { o.Spec.TableInclude = []string{`public\.(out|later|other)`} })
	must.OK(t, err)
	testkit.Exec(t, dsn, "create table later (like out including all)", "create table other (id int, name text)")
	later, other := row(t, dsn, "later", "order"), row(t, dsn, "other", "order")
	testkit.Exec(t, dsn, "drop table later, other")
	if adopted, err := tr.Adopt(t.Context(), other.Relation, "public", "other"); adopted || err != nil {
		t.Errorf("a table with other columns: %v, %v", adopted, err)
	}
	if adopted, err := tr.Adopt(t.Context(), later.Relation, "public", "later"); !adopted || err != nil {
		t.Fatalf("got %v, %v", adopted, err)
	}
	table, _ := tr.Lookup("public", "later")
	plan, err := tr.Compile(t.Context(), later.Relation, table)
	must.OK(t, err)
	var rec sink.Record
	if publish, err := plan.Record(later, &rec); !publish || err != nil || rec.Topic != "outbox.event.order" {
		t.Errorf("%v, %v: %+v", publish, err, rec)
	}
}

// TestAdoptDamagedOutbox checks which new tables without the router's columns are adopted, so that their rows are quarantined.
func TestAdoptDamagedOutbox(t *testing.T) {
	t.Parallel()
	tr, dsn, err := startTranslator(t, func(o *Options) { o.Spec.TableInclude = []string{`public\.(out|new_.*)`} })
	must.OK(t, err)
	for name, test := range map[string]struct {
		columns string
		adopted bool
	}{
		"new_without_key": {"id uuid, aggregatetype text, type text, payload json", true},
		"new_wrong_type":  {"id uuid, aggregatetype int, aggregateid text, payload json", true},
		"new_business":    {"id uuid, name text, payload json", false},
	} {
		testkit.Exec(t, dsn, "create table "+name+" ("+test.columns+")")
		adopted, err := tr.Adopt(t.Context(), row(t, dsn, name, "order").Relation, "public", name)
		if adopted != test.adopted || err != nil {
			t.Errorf("%s: got %v, %v", name, adopted, err)
		}
	}
}

// beside is a connector whose predicate leaves out what is not public.out.
func beside(o *Options) {
	const class = "org.apache.kafka.connect.transforms.predicates.TopicNameMatches"
	o.Spec.PublicationAutocreate, o.Spec.TableInclude = "all_tables", nil
	o.Spec.Router.Predicate = &transform.Predicate{Class: class, Options: map[string]string{"pattern": `app\.public\.out`}}
}

// extra gives the topic of the extra record of a row in a table; empty: there is none.
func extra(t *testing.T, tr *Translator, dsn, schema, table string) (string, error) {
	t.Helper()
	c := row(t, dsn, table, "order")
	c.Relation.Namespace = schema
	var rec sink.Record
	made, err := tr.Extra(t.Context(), c, 0, &rec)
	if !made {
		return "", err
	}
	return rec.Topic, err
}

// TestExtrasAreCaptured: changes of tables that the connector does not capture are not
// published, and walpost's own are none of it.
func TestExtrasAreCaptured(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change        func(*Options)
		second, other string
	}{
		"all tables": {func(*Options) {}, "app.public.second", "app.other.second"},
		"a list":     {func(o *Options) { o.Spec.TableInclude = []string{"public.out", "other.second"} }, "", "app.other.second"},
		"named":      {func(o *Options) { o.Tables = []catalog.Table{{Schema: "public", Name: "out"}} }, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tr, dsn, err := startTranslator(t, func(o *Options) { beside(o); test.change(o) }, "create publication p for all tables",
				"create schema walpost", "create table walpost.checkpoint (id int primary key)")
			must.OK(t, err)
			for schema, want := range map[string]string{"public": test.second, "other": test.other, "walpost": ""} {
				if got, err := extra(t, tr, dsn, schema, "second"); got != want || err != nil {
					t.Errorf("%s: got %q, %v, want %q", schema, got, err, want)
				}
			}
		})
	}
}

// TestExtrasThatConnectLeavesOut: with errors.tolerance=all a change of a table beside the outbox that the converters do
// not take holds nothing. Rows of the outbox are no such changes.
func TestExtrasThatConnectLeavesOut(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		tolerant bool
		pattern  string
		fault    string
	}{
		"left out":                   {true, `app\.public\.out`, ""},
		"none is left out":           {false, `app\.public\.out`, "ByteArrayConverter"},
		"the predicate has no table": {true, `app\.public\.typo`, "ByteArrayConverter"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tr, dsn, err := startTranslator(t, func(o *Options) {
				beside(o)
				o.Spec.Value.Class, o.Spec.Tolerant = "org.apache.kafka.connect.converters.ByteArrayConverter", test.tolerant
				o.Spec.Router.Predicate.Options["pattern"] = test.pattern
			}, "alter table out alter payload type bytea using null", "create publication p for all tables")
			must.OK(t, err)
			if topic, err := extra(t, tr, dsn, "public", "second"); topic != "" || test.fault == "" && err != nil || test.fault != "" && (err == nil || !strings.Contains(err.Error(), test.fault)) {
				t.Errorf("got %q, %v", topic, err)
			}
		})
	}
}

// TestTopicsOfTheWorker: no record goes to a topic in which Kafka Connect keeps its state, whatever its name is.
func TestTopicsOfTheWorker(t *testing.T) {
	t.Parallel()
	tr := &Translator{opt: Options{Spec: &connectorconfig.Spec{StorageTopics: []string{"my_configs"}}}, allowed: map[string]bool{}}
	must.OK(t, tr.refused(&sink.Record{Topic: "order"}, "public.out", nil))
	err := tr.refused(&sink.Record{Topic: "my_configs"}, "public.out", []byte("1"))
	if reject, ok := errors.AsType[*event.Reject](err); !ok || reject.EventID != "1" || !strings.Contains(reject.Err.Error(), "Kafka Connect") {
		t.Errorf("got %v", err)
	}
}

// TestEveryTopicIsAllowed: topics.allow holds for every record, not only for events.
func TestEveryTopicIsAllowed(t *testing.T) {
	t.Parallel()
	tr, dsn, err := startTranslator(t, func(o *Options) {
		beside(o)
		o.Allow = []string{"outbox.event.*"}
		o.Spec.Router.MessageTopics, o.Spec.Router.TransactionTopic, o.Spec.Router.HeartbeatTopic = true, "app.transaction", "beat.app"
	})
	must.OK(t, err)
	refused := func(what string, made bool, err error, topic string) {
		t.Helper()
		if reject, ok := errors.AsType[*event.Reject](err); made || !ok || !strings.Contains(reject.Err.Error(), topic) {
			t.Errorf("%s: got %v, %v", what, made, err)
		}
	}
	topic, err := extra(t, tr, dsn, "public", "second")
	refused("a change", topic != "", err, "app.public.second")
	var rec sink.Record
	made, err := tr.Extra(t.Context(), &decoder.Change{Kind: decoder.KindBegin, Transaction: &decoder.Transaction{}}, 0, &rec)
	refused("a transaction", made, err, "app.transaction")
	message := &decoder.Change{Kind: decoder.KindMessage, Message: decoder.LogicalMessage{Prefix: "a"}}
	if made, err := tr.Message(message, &rec); made || err != nil {
		t.Errorf("a message that nobody asked for: got %v, %v", made, err)
	}
	tr.opt.Spec.Router.MessagePrefixes = []string{"a"}
	made, err = tr.Message(message, &rec)
	refused("a message", made, err, "app.message")
	if made, err := tr.Heartbeat(time.Now(), &rec); made || err != nil {
		t.Errorf("a heartbeat: got %v, %v", made, err)
	}
}

// TestJavaVersionReachesColumns checks a geometric type, whose numbers Debezium's driver prints.
func TestJavaVersionReachesColumns(t *testing.T) {
	t.Parallel()
	text := connectorconfig.ConverterSpec{Class: "org.apache.kafka.connect.storage.StringConverter"}
	spec := &connectorconfig.Spec{Key: text, Value: text, Header: text, Modes: column.Modes{IncludeUnknown: true, Binary: "hex"}}
	spec.Router.TopicPrefix = "app"
	rel := &decoder.Relation{Namespace: "public", Name: "out"}
	change := &decoder.Change{Kind: decoder.KindInsert, Relation: rel, Transaction: &decoder.Transaction{}, Ordinal: 1}
	var columns []column.Info
	add := func(name, typ string, oid uint32, value string) {
		rel.Columns = append(rel.Columns, decoder.Column{Name: name, TypeOID: oid, TypeMod: -1})
		columns = append(columns, column.Info{Name: name, TypeOID: oid, TypeMod: -1, Type: column.TypeInfo{OID: oid, Name: typ}})
		change.New = append(change.New, decoder.Value{Kind: decoder.Text, Data: []byte(value)})
	}
	for _, name := range []string{"id", "aggregatetype", "payload"} {
		add(name, "text", pgtype.TextOID, "a")
	}
	add("aggregateid", "circle", pgtype.CircleOID, "<(0,0),2e+23>")
	for java, number := range map[int]string{17: "1.9999999999999998E23", 21: "2.0E23"} {
		r, err := newRouter(Options{Config: &pgx.ConnConfig{}, Spec: spec, JavaVersion: java, Log: zap.NewNop()}, nil)
		must.OK(t, err)
		plan, err := r.Compile(rel, describe(rel, columns))
		must.OK(t, err)
		var rec sink.Record
		_, err = plan.Record(change, &rec)
		must.OK(t, err)
		key, err := hex.DecodeString(string(rec.Key))
		if want := "<(0.0,0.0)," + number + ">"; string(key) != want || err != nil {
			t.Errorf("Java %d: the key is %s, want %s (%v)", java, key, want, err)
		}
	}
}

// TestCommandsSeeTablesThatAStartAdds checks a selected table that has left the connector's own publication.
func TestCommandsSeeTablesThatAStartAdds(t *testing.T) {
	t.Parallel()
	tr, dsn, err := startTranslator(t, nil)
	must.OK(t, err)
	testkit.Exec(t, dsn, "alter publication p drop table second")
	selected, err := NewOutbox(tr.opt).Select(t.Context(), testkit.Connect(t, dsn))
	if err != nil || len(selected.Tables) != 2 || len(selected.Published) != 1 || !errors.Is(selected.Problem, catalog.ErrPublication) {
		t.Errorf("got %+v, %v", selected, err)
	}
}
