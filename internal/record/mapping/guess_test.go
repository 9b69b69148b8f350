package mapping

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit/must"
)

// columnsOf reads "name type flags, ...". The flags are ! for NOT NULL, u for unique, s for a sequence and x for NotObjects.
func columnsOf(t *testing.T, text string) (columns []Column) {
	t.Helper()
	types := pgtype.NewMap()
	for spec := range strings.SplitSeq(text, ",") {
		f := append(strings.Fields(spec), "")
		typ, ok := types.TypeForName(f[1])
		if !ok {
			t.Fatalf("no type %q", f[1])
		}
		has := func(flag string) bool { return strings.Contains(f[2], flag) }
		columns = append(columns, Column{Name: f[0], Type: typ.OID, NotNull: has("!"), Unique: has("u"), Counted: has("s"), NotObjects: has("x")})
	}
	return columns
}

func load(t *testing.T, file string, environ ...string) *config.Config {
	t.Helper()
	cfg, err := config.Load(config.Sources{Environ: environ, ReadFile: func(path string) ([]byte, error) {
		if path != config.DefaultFile {
			return nil, fs.ErrNotExist
		}
		return []byte(file), nil
	}})
	if err != nil {
		t.Fatalf("%v\n%s", err, file)
	}
	return cfg
}

func TestGuess(t *testing.T) {
	t.Parallel()
	const fixed = "outbox.event.out"
	for _, c := range []struct{ name, columns, want, topic string }{
		{"Spring Modulith", "id uuid !u, listener_id text !, event_type text !, serialized_event text !, publication_date timestamptz !",
			"columns: {id: id, type: event_type, payload: serialized_event}, headers: [listener_id], ignore: [publication_date]", fixed},
		{"Eventuate", "id varchar !u, destination text !, headers text !, payload text !, published int2, message_partition int2",
			"columns: {id: id, payload: payload, headers: headers}, headers: [{column: destination, name: topic}], ignore: [published, message_partition]", "<header:topic>"},
		{"MassTransit", "SequenceNumber int8 !us, Headers text, InboxMessageId uuid, OutboxId uuid, MessageId uuid !, ContentType varchar !, MessageType text !, Body text !, DestinationAddress varchar",
			"columns: {id: MessageId, type: MessageType, payload: Body, headers: Headers}, headers: [{column: ContentType, name: content_type}], " +
				"ignore: [SequenceNumber, InboxMessageId, OutboxId, DestinationAddress]", fixed},
		{"CAP", "Id int8 !u, Version varchar !, Name varchar !, Content text, StatusName varchar !",
			"columns: {id: Id, type: Name, payload: Content}, ignore: [Version, StatusName]", fixed},
		{"KafkaFlow", "sequence_id int4 !us, topic_name varchar !, partition int4, message_key bytea, message_headers text, message_body bytea",
			"columns: {id: sequence_id, aggregate_id: {column: message_key, optional: true}, payload: message_body, partition: partition, headers: message_headers}, " +
				"headers: [{column: topic_name, name: topic}]", "<header:topic>"},
		{"Watermill", "offset int8 !s, uuid varchar !, payload json, metadata json",
			"columns: {id: uuid, payload: payload, headers: metadata}, ignore: [offset]", fixed},
		{"Prisma", "id text !u, aggregateType text !, aggregateId text !, eventType text !, payloadJson text !, tenantId text",
			"columns: {id: id, aggregate_type: aggregateType, aggregate_id: aggregateId, type: eventType, payload: payloadJson}, headers: [{column: tenantId, name: tenant_id}]",
			"outbox.event.<aggregate_type>"},
		{"a unique id before one that may repeat", "id int8 !us, event_id uuid !, data jsonb", "columns: {id: id, payload: data}, ignore: [event_id]", fixed},
		{"a UUID before a sequence", "id int8 !us, event_id uuid !u, data jsonb", "columns: {id: event_id, payload: data}, ignore: [id]", fixed},
		{"a message id before a counter", "id int8 !us, messageid varchar !u, body text", "columns: {id: messageid, payload: body}, ignore: [id]", fixed},
		{"a message id before an ORM's counter", "id int8 !u, event_id int8 !u, body text", "columns: {id: event_id, payload: body}, ignore: [id]", fixed},
		{"a counter before an id that may be NULL", "id int8 !us, messageid text u, body text", "columns: {id: id, payload: body}, ignore: [messageid]", fixed},
		{"a unique column is no key", "id uuid !u, event_key text !u, aggregate_id text !, body text",
			"columns: {id: id, aggregate_id: aggregate_id, payload: body}, ignore: [event_key]", fixed},
		{"key and partition key", "id uuid !u, partition_key text !, key text !, body text",
			"columns: {id: id, aggregate_id: key, payload: body}, ignore: [partition_key]", fixed},
		{"only a unique key", "id uuid !u, key text !u, body text", "columns: {id: id, payload: body}, ignore: [key]", fixed},
		{"types alone", "nr int8 !u, event text, inhalt jsonb, last_error jsonb", "columns: {id: nr, type: event, payload: inhalt}, ignore: [last_error]", fixed},
		{"headers in an array", "id uuid !u, value bytea, headers jsonb x", "columns: {id: id, payload: value}, ignore: [headers]", fixed},
	} {
		p, err := Guess(config.Table{Schema: "public", Name: "out"}, columnsOf(t, c.columns))
		must.OK(t, err)
		if got, want := p.Table.YAML(), "{name: public.out, "+c.want+"}"; got != want || p.Topic != c.topic {
			t.Errorf("%s:\n got %s to %s\nwant %s to %s", c.name, got, p.Topic, want, c.topic)
		}
	}
}

func TestGuessNamesAlternatives(t *testing.T) {
	t.Parallel()
	p, err := Guess(config.Table{}, columnsOf(t, "outbox_id int8 !us, messageid text !u, event_key text !u, aggregate_id text !, payload json, body text"))
	must.OK(t, err)
	for key, other := range map[string]string{"id": "outbox_id", "aggregate_id": "event_key", "payload": "body"} {
		if !strings.Contains(p.Why[key], other) {
			t.Errorf("the comment on %s does not name %s: %s", key, other, p.Why[key])
		}
	}
}

func TestGuessKeepsWhatIsConfigured(t *testing.T) {
	t.Parallel()
	p, err := Guess(config.Table{Columns: config.Columns{Payload: "doc\nold"}}, columnsOf(t, "id uuid !u, payload text, doc jsonb"))
	must.OK(t, err)
	if got := p.Table.Columns; got != (config.Columns{ID: "id", Payload: "doc\nold"}) {
		t.Errorf("columns are %+v", got)
	}
}

func TestGuessNeedsIDAndPayload(t *testing.T) {
	t.Parallel()
	for columns, want := range map[string]string{"id uuid !u, status text": "looks like a payload", "at timestamptz, payload jsonb": "looks like an event id"} {
		if _, err := Guess(config.Table{}, columnsOf(t, columns)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error is %v, want %q", columns, err, want)
		}
	}
}

// TestNamesSurvive: what is printed for an operator loads as the same table, whatever its names are.
func TestNamesSurvive(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"Outbox", "no", "1e3", "null", `a"b`, "it's", "a: b # c", "[x], {y}", "größe", "a.b", "a\u202eb", " a", "${HOME}", "$${HOME:-x}", "${$}", "${env:A}", "a\uf8f0b"} {
		table := config.Table{
			Schema: "Sales", Name: name, Columns: config.Columns{ID: name, AggregateID: name + "\nold", OptionalKey: true, Payload: name, Headers: name},
			Headers: []config.Header{{Column: name, Name: name}, {Column: name, Name: "other", Required: true}}, Ignore: []string{name},
		}
		file := File([]*Proposal{{Table: table, Why: map[string]string{"id": "a guess", "type": "none"}}}, Topic{Template: "<header:other>", Why: "why"}, nil, "")
		for _, cfg := range []*config.Config{
			load(t, file, "HOME=/root"), load(t, file, "WALPOST_TABLE="+table.String()), load(t, "postgres: {tables: ["+table.YAML()+"]}"),
		} {
			if diff := cmp.Diff([]config.Table{table}, cfg.Postgres.Tables); diff != "" || len(cfg.Warnings) > 0 {
				t.Errorf("%q: warnings %v, tables (-want +got):\n%s", name, cfg.Warnings, diff)
			}
		}
	}
}

func TestTableVariableKeepsAPartialMapping(t *testing.T) {
	t.Parallel()
	cfg := load(t, "postgres: {tables: [{name: out, headers: [region]}]}", "WALPOST_TABLE=out")
	if len(cfg.Postgres.Tables[0].Headers) != 1 || len(cfg.Warnings) > 0 {
		t.Errorf("tables %+v, warnings %+v", cfg.Postgres.Tables, cfg.Warnings)
	}
}

func TestSeveralTablesWithoutTopicOrKey(t *testing.T) {
	t.Parallel()
	var proposals []*Proposal
	for _, name := range []string{"billing", "shipping"} {
		columns := columnsOf(t, "id uuid !u, order_id int8 !, CustomerId text, paid text, receipt_no text u, payload jsonb !")
		p, err := Guess(config.Table{Schema: "public", Name: name}, columns)
		must.OK(t, err)
		if why := p.Why["aggregate_id"]; p.Table.Columns.AggregateID != "" || !strings.HasSuffix(why, ": order_id, CustomerId") {
			t.Errorf("key %q: %s", p.Table.Columns.AggregateID, why)
		}
		proposals = append(proposals, p)
	}
	file := File(proposals, Topics(proposals, "", false)[0], nil, "")
	if got := load(t, file).Topic; got != "outbox.event.<table>" {
		t.Errorf("topic %q", got)
	}
}

func TestTopicOfTablesWithQuotedNames(t *testing.T) {
	t.Parallel()
	for _, second := range []config.Table{
		{Schema: "public", Name: "OutboxMessages"},
		{Schema: "tenant-1", Name: "outbox"},
		{Schema: "public", Name: "größe"},
		{Schema: "public", Name: "out$box"},
	} {
		proposals := []*Proposal{{Table: config.Table{Schema: "public", Name: "outbox"}}, {Table: second}}
		if got := Topics(proposals, "", false)[0].Template; got != "outbox.event.<table|safe>" {
			t.Errorf("%s: topic %q", second, got)
		}
	}
}
