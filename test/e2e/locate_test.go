package e2e

import (
	"encoding/json"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	service "github.com/walpost/walpost/outbox"
)

// locateConsumer is a consumer's name that needs quoting in SQL.
const locateConsumer = "bill'ing"

// locateRig is an outbox, and a consumer in SQL whose database has a row for each effect.
type locateRig struct {
	*outbox
	billing *outbox
	args    []string          // the relay's flags
	seen    map[[2]int64]bool // the partitions and offsets that the consumer has passed

	failOn         string // the version that the handler refuses
	ignoreVersions bool
	anyFirst       bool // from_beginning is false
}

// newLocateRig creates the topic and the consumer's tables. older removes the repairs that version 10 of those lacks.
func newLocateRig(o *outbox, older bool) *locateRig {
	t := o.t
	o.createTopic("order")
	billing := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), nil)
	migrations, err := service.FS(service.SchemaOptions{Parts: service.Consumption})
	must.OK(t, err)
	names, err := fs.Glob(migrations, "*.sql")
	must.OK(t, err)
	for _, name := range names {
		sql, err := fs.ReadFile(migrations, name)
		must.OK(t, err)
		billing.exec(string(sql))
	}
	if older {
		billing.exec("drop function retry_events, skip_event; drop view consumer_failures")
	}
	billing.exec("create table effects (n serial, version text)")
	return &locateRig{outbox: o, billing: billing, args: o.flags(), seen: map[[2]int64]bool{}}
}

// emit writes versions of order 42.
func (l *locateRig) emit(versions ...int) {
	for _, version := range versions {
		l.emitPadded(version, 1)
	}
}

func (l *locateRig) emitPadded(version, hashes int) {
	l.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
		select gen_random_uuid(), 'order', '42', $1::int, 'Changed', jsonb_build_object('v', $1::int, 'confidential', string_agg(md5(i::text), '')), now()
		  from generate_series(1, $2) i`, version, hashes)
}

// command runs walpost with the relay's flags, and demands an exit code.
func (l *locateRig) command(want int, args ...string) (stdout, stderr string) {
	l.t.Helper()
	config := newFile(l.t) // not every command has --admin-listen, and another process may have the default port
	must.OK(l.t, os.WriteFile(config, []byte(`admin: {listen: "off"}`), 0o600))
	stdout, stderr, code := l.runPlain(slices.Concat(args, l.args, []string{"--config", config})...)
	if code != want {
		l.t.Fatalf("%v: exit code %d, want %d\n%s%s", args, code, want, stdout, stderr)
	}
	return stdout, stderr
}

// consume handles the new records, and then the parked events that are due.
func (l *locateRig) consume() {
	const apply = "insert into effects (version) select convert_from(payload, 'UTF8')::json ->> 'v' from "
	for _, r := range l.read("order") {
		at := [2]int64{int64(r.Partition), r.Offset}
		if l.seen[at] {
			continue
		}
		l.seen[at] = true
		var names []string
		var values [][]byte
		for _, h := range r.Headers {
			if h.Key != "aggregate_version" || !l.ignoreVersions {
				names = append(names, h.Key)
				values = append(values, h.Value)
			}
		}
		args := []any{locateConsumer, r.Topic, r.Partition, r.Offset, r.Key, r.Value, names, values, r.Time}
		if version, has := r.Header("aggregate_version"); has && string(version) == l.failOn {
			l.billing.exec("select park_record($1, $10, $11, $2, $3, $4, $5, $6, $7, $8, $9)", append(args, eventID(r), "bad\x1b[2J\nNext: currency")...)
			l.billing.exec("update parked_events set next_attempt_at = now() + interval '1 hour'") // only a repair makes it due
		} else {
			l.billing.exec(apply+"receive_record($1, $2, $3, $4, $5, $6, $7, $8, $9, $10) where outcome = 'apply'", append(args, !l.anyFirst)...)
		}
	}
	l.billing.exec(apply+"retry_parked($1) where outcome = 'apply'", locateConsumer)
}

// deliver publishes and consumes the committed events.
func (l *locateRig) deliver() {
	l.command(0, "drain")
	l.consume()
}

// located is the result of "walpost locate -o json".
type located struct {
	Events            []struct{ Kafka, Consumer struct{ State string } }
	Searched          []string
	Next, Alternative string
}

// locate follows order 42 by default, and checks the exit code and the events' states. A state is that at the consumer for a
// published event, and otherwise that in Kafka. It also checks the text form.
func (l *locateRig) locate(code int, want string, flags ...string) (found located) {
	l.t.Helper()
	args := append([]string{"locate", "--consumer", locateConsumer, "--consumer-dsn", l.billing.dsn}, flags...)
	if !slices.Contains(flags, "--aggregate") && !slices.Contains(flags, "--event") {
		args = append(args, "--aggregate", "order/42")
	}
	text, warnings := l.command(code, args...)
	l.t.Log("\n" + warnings + text)
	stdout, _ := l.command(code, append(args, "-o", "json")...)
	must.OK(l.t, json.Unmarshal([]byte(stdout), &found))
	var states []string
	for _, e := range found.Events {
		state := e.Kafka.State
		if state == "published" {
			state = e.Consumer.State
		}
		states = append(states, state)
	}
	if got := strings.Join(states, " "); got != want {
		l.t.Fatalf("got the states %q, want %q", got, want)
	}
	if code != 0 && (strings.Count(text, "\nNext: ") != 1 || !strings.Contains(text, found.Next)) {
		l.t.Errorf("the text lacks the single next step %q", found.Next)
	}
	if all := text + warnings + stdout; strings.Contains(all, "confidential") || strings.Contains(all, "\x1b") {
		l.t.Error("the output has a payload, a password or a control character")
	}
	return found
}

var (
	printedSetting   = regexp.MustCompile(`set (\S+)=(\d+) on topic (\S+)`)
	printedCommand   = regexp.MustCompile(`walpost ([^"]+)`)
	printedStatement = regexp.MustCompile(`(begin;|select|update) .+`)
)

// follow carries out a printed step.
func (l *locateRig) follow(step string) {
	l.t.Helper()
	if m := printedSetting.FindStringSubmatch(step); m != nil {
		alterTopic(l.t, l.brokers, m[3], m[1], m[2])
	}
	if m := printedCommand.FindStringSubmatch(step); m != nil {
		l.command(0, strings.Fields(m[1])...)
	} else if statement := printedStatement.FindString(step); statement != "" {
		l.billing.exec(statement)
	} else {
		l.t.Fatalf("there is nothing to run in %q", step)
	}
}

// wantEffects consumes until the consumer has applied these versions, in this order and once each.
func (l *locateRig) wantEffects(want string) {
	l.t.Helper()
	var got string
	testkit.Await(l.t, "the effects "+want, func() bool {
		l.consume()
		got = query[string](l.billing, "select coalesce(string_agg(version, ' ' order by n), '') from effects")
		return len(got) >= len(want)
	})
	if got != want {
		l.t.Fatalf("got the effects %q, want %q", got, want)
	}
}

// refuseSecond starts a relay and writes three versions, of which Kafka refuses the second.
func (l *locateRig) refuseSecond() {
	l.start()
	l.emit(1)
	l.emitPadded(2, 100_000)
	l.emit(3)
	l.awaitQuarantined("behind", 1)
	l.wantEffects("1")
}

func (l *locateRig) discardSecond() located {
	l.refuseSecond()
	_, warning := l.command(0, "quarantine", "discard", "1", "--reason", "too large")
	if !strings.Contains(warning, "continue_at") || !strings.Contains(warning, "quarantine replace") {
		l.t.Errorf("discard printed %q", warning)
	}
	l.awaitCount("order", 2)
	l.consume()
	return l.locate(3, "applied discarded waiting")
}

func (l *locateRig) failSecond() {
	l.failOn = "2"
	l.emit(1, 2, 3)
	l.deliver()
	l.follow(l.locate(3, "applied parked waiting").Next)
}

func (l *locateRig) parkAsTooOld() {
	l.billing.exec("insert into consumer_floors values ($1, now() + interval '1 hour', now() + interval '1 hour')", locateConsumer)
	l.emit(1)
	l.deliver()
	l.follow(l.locate(3, "parked").Next)
}

func (l *locateRig) leavePending() {
	l.emit(1)
	l.deliver()
	l.emit(2)
	l.follow(l.locate(3, "applied pending").Next)
}

// TestLocateNextStep stages each place where an event can be stuck, runs the printed step, and finds each effect once.
func TestLocateNextStep(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	for _, c := range []struct {
		name, source, effects string
		older                 bool
		stage                 func(*locateRig)
	}{
		{name: "pending", effects: "1 2", stage: (*locateRig).leavePending},
		{name: "pending with polling", source: "poll", effects: "1 2", stage: (*locateRig).leavePending},
		{name: "failed", effects: "1 2 3", stage: (*locateRig).failSecond},
		{name: "failed in older tables", older: true, effects: "1 2 3", stage: (*locateRig).failSecond},
		{name: "failed in another schema", effects: "1", stage: func(l *locateRig) {
			l.failOn = "1"
			l.emit(1)
			l.deliver()
			l.billing.exec("alter schema public rename to inbox")
			l.follow(l.locate(3, "parked", "--schema", "inbox").Next)
			l.billing.exec("alter schema inbox rename to public")
		}},
		{name: "too old", effects: "1", stage: (*locateRig).parkAsTooOld},
		{name: "too old in older tables", older: true, effects: "1", stage: (*locateRig).parkAsTooOld},
		{name: "quarantined", effects: "1 2 3", stage: func(l *locateRig) {
			l.refuseSecond()
			l.follow(l.locate(3, "applied quarantined blocked").Next)
		}},
		{name: "discarded", older: true, effects: "1 3", stage: func(l *locateRig) { l.follow(l.discardSecond().Next) }},
		{name: "discard undone", effects: "1 2 3", stage: func(l *locateRig) {
			undo := l.discardSecond().Alternative
			alterTopic(l.t, l.brokers, l.topic("order"), "max.message.bytes", "20000000")
			l.follow(undo)
		}},
		{name: "discard replaced", effects: "1 2 3", stage: func(l *locateRig) {
			l.discardSecond()
			payload := newFile(l.t)
			must.OK(l.t, os.WriteFile(payload, []byte(`{"v": 2}`), 0o600))
			l.command(3, "quarantine", "retry", "1")
			l.command(0, "quarantine", "replace", "1", "--payload", payload, "--reason", "shortened")
		}},
		{name: "missing", effects: "1 2 3", stage: func(l *locateRig) {
			l.emit(1)
			l.deliver()
			l.emit(2)
			l.command(0, "slot", "advance", "--leave-gap", "--reason", "test")
			l.command(0, "recover", "--give-up", "test")
			l.emit(3)
			l.deliver()
			l.follow(l.locate(3, "applied missing waiting").Next)
		}},
		{name: "open gap", effects: "1 2", stage: func(l *locateRig) {
			l.emit(1)
			l.deliver()
			l.emit(2)
			l.command(0, "slot", "advance", "--leave-gap", "--reason", "test")
			l.start().awaitStream()
			l.awaitConfirmed()
			l.follow(l.locate(3, "applied missing").Next)
		}},
		{name: "not yet consumed", effects: "1", stage: func(l *locateRig) {
			l.emit(1)
			l.command(0, "drain")
			l.locate(3, "unconsumed") // its step is to run the consumer
		}},
		{name: "expired", effects: "1", stage: func(l *locateRig) {
			l.emit(1)
			l.command(0, "drain")
			l.expire("order")
			l.follow(l.locate(3, "unknown").Alternative)
		}},
		{name: "version never written", effects: "1 3", stage: func(l *locateRig) {
			l.emit(1, 3)
			l.deliver()
			l.follow(l.locate(3, "applied waiting").Alternative)
		}},
		{name: "reused id", effects: "1 2", stage: func(l *locateRig) {
			l.exec("alter table outbox_events drop constraint outbox_events_pkey")
			l.emit(1)
			l.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
				select event_id, 'order', '42', 2, 'Changed', '{"v": 2}', now() from outbox_events`)
			l.deliver()
			l.follow(l.locate(3, "applied parked").Next)
		}},
		{name: "stale", effects: "2 1", stage: func(l *locateRig) {
			l.anyFirst = true
			l.emit(2, 1)
			l.deliver()
			l.ignoreVersions = true
			l.follow(l.locate(3, "stale applied").Next)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			l := newLocateRig(outboxOf(t, c.source), c.older)
			c.stage(l)
			l.wantEffects(c.effects)
			l.command(0, "locate", "--aggregate", "order/42", "--consumer", locateConsumer, "--consumer-dsn", l.billing.dsn)
		})
	}
}

// TestLocateWithoutRows follows events whose rows are deleted, also while a database refuses the login.
func TestLocateWithoutRows(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	l := newLocateRig(newOutbox(t, kafkaMajor), false)
	if found := l.locate(3, ""); !strings.Contains(found.Alternative, "require-event") {
		t.Errorf("without events: %+v", found)
	}
	l.failOn = "2"
	l.emit(1, 2)
	id := query[string](l.outbox, "select event_id::text from outbox_events where aggregate_version = 1")
	l.insertMany("order", 420, 10, 1000)
	l.exec("delete from outbox_events")
	l.deliver()
	if found := l.locate(3, "applied parked"); !slices.Contains(found.Searched, "topic "+l.topic("order")+" (1 partition)") {
		t.Errorf("searched %q, want only the key's partition", found.Searched)
	}
	l.locate(0, "applied", "--event", strings.ToUpper(id))
	l.locate(3, "", "--event", "it's no UUID")
	if found := l.locate(3, "unknown", "--from", "0s"); !strings.Contains(found.Next, "retry_events") {
		t.Errorf("an event that was parked before --from: %+v", found)
	}
	refused := l.asRole("nobody").withParam("password", "confidential").dsn
	l.locate(3, "unknown unknown", "--consumer-dsn", refused)
	l.args = append(l.args, "--dsn", refused)
	l.locate(3, "applied parked", "--in-topic", l.topic("order"))
}

// TestLocateInvalidRow continues after a discarded row whose version is unknown, because it yields no record.
func TestLocateInvalidRow(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	l := newLocateRig(newOutbox(t, kafkaMajor), false)
	l.exec(`do $$ declare name text; begin
		for name in select conname from pg_constraint where conrelid = 'outbox_events'::regclass and contype = 'c' loop
			execute format('alter table outbox_events drop constraint %I', name);
		end loop; end $$`)
	l.start()
	l.emit(1)
	l.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at, headers)
		values (gen_random_uuid(), 'order', '42', 2, 'Changed', '{}', now(), '[1]')`)
	l.emit(3)
	l.awaitQuarantined("behind", 1)
	l.command(0, "quarantine", "discard", "1", "--reason", "invalid")
	l.awaitCount("order", 2)
	l.consume()
	l.follow(l.locate(3, "applied discarded waiting").Next)
	l.wantEffects("1 3")
}

// TestLocateInSharedTopic tells apart aggregates with the same key, in a topic that their names do not determine.
func TestLocateInSharedTopic(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	l := newLocateRig(newOutbox(t, kafkaMajor), false)
	l.args = append(l.args, "--topic", l.prefix+".<event_type>")
	l.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), unnest('{order,customer}'::text[]), '42', 'order', '{}', now()`)
	l.deliver()
	relayArgs := l.args
	l.args = slices.Concat(relayArgs, []string{"--topic", l.topic("other")})
	l.locate(3, "unknown")
	l.args = append(l.viaBrokers(stalledKafka(t).Addr()).flags(), "--topic", l.prefix+".<event_type>")
	l.locate(3, "unknown")
	l.args = relayArgs
	l.exec("delete from outbox_events")
	l.locate(0, "applied")
}

// TestLocateWithConnector uses a table without a time column, and keys in JSON.
func TestLocateWithConnector(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	l := newLocateRig(bareDebezium(t, testkit.Postgres(t, kafkaMajor).NewDB(t)), false)
	use := func(keys ...string) {
		connector, worker := l.connectorFiles(with(keys...))
		l.args = []string{"--debezium", connector, "--worker", worker}
	}
	use("key.converter", "org.apache.kafka.connect.json.JsonConverter")
	l.debezium(l.db, "out", "42", 1, 2)
	l.follow(l.locate(3, "pending pending").Next)
	l.exec("delete from out")
	l.consume()
	l.locate(0, "applied applied")
	l.exec("drop schema walpost cascade") // as beside Debezium
	l.locate(0, "applied applied")

	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/versions") {
			t.Errorf("locate registers a schema at %s", r.URL)
		}
		_, _ = w.Write([]byte(`{"id": 1, "version": 1, "schema": "[\"null\",\"string\"]"}`))
	}))
	defer registry.Close()
	const avro = "io.confluent.connect.avro.AvroConverter"
	use("key.converter", avro, "key.converter.schema.registry.url", registry.URL,
		"value.converter", avro, "value.converter.schema.registry.url", registry.URL)
	l.debezium(l.db, "out", "43", 1)
	l.locate(3, "pending", "--aggregate", "order/43")
}

// TestLocateWithMarks republishes a row that another program has marked.
func TestLocateWithMarks(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr())
	o.polled = true
	o.exec(`create table outbox_events (seq bigserial primary key, event_id uuid, aggregate_type text, aggregate_id text not null,
		aggregate_version bigint, event_type text, payload jsonb, occurred_at timestamptz default now(), sent_at timestamptz);
		create index on outbox_events (seq) where sent_at is null`)
	marks := []string{"--mark-column", "sent_at", "--shares", "2"}
	o.must(append([]string{"init"}, marks...)...)
	l := newLocateRig(o, false)
	l.args = append(l.args, marks...)
	l.emit(1)
	l.locate(3, "pending")
	l.exec("update outbox_events set sent_at = now()")
	step := l.locate(3, "missing").Next
	l.start(marks...).awaitReady()
	l.exec(printedStatement.FindString(step))
	l.wantEffects("1")
	l.locate(0, "applied")
}

func TestLocateWithForgottenSource(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	l := newLocateRig(outboxOf(t, "poll"), false)
	l.emit(1)
	source := slices.Index(l.args, "--source")
	l.args = slices.Delete(l.args, source, source+2)
	if next := l.locate(3, "unknown").Next; !strings.Contains(next, "--source poll") {
		t.Errorf("got the step %q", next)
	}
	l.command(0, "drain", "--source", "poll")
	l.command(0, "init", "--source", "slot")
	l.command(0, "locate", "--aggregate", "order/42") // the remaining cursor is no finding
}
