package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/command/comparecmd"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// ownRelay is a hand-written relay, with the configuration that reproduces its records.
type ownRelay struct {
	columns  string // beside the common ones
	claim    string // a statement that ends in a condition
	value    string // SQL
	headers  string // the arguments of json_build_object
	balancer kafka.Balancer
	config   string
	mistakes map[string][2]string // by the difference that each causes: a part of config, and its replacement
}

var ownRelays = map[string]ownRelay{
	"marking": {
		columns: "id uuid primary key default gen_random_uuid(), published_at timestamptz",
		claim:   "update box set published_at = now() where published_at is null",
		value:   "body::text", headers: "'message-id', id", balancer: kafka.CRC32Balancer{},
		config: `postgres.tables: [{name: box, columns: {id: id, aggregate_id: ref, payload: body}}]
kafka.partitioner: crc32
records.headers: {message-id: <id>}`,
		mistakes: map[string][2]string{
			"header message-id": {"message-id: <id>", ""}, "partition": {"crc32", "murmur2"}, "key": {"ref", "tenant"},
			"value": {"body", "tenant"}, "topic": {".order", ".other"},
		},
	},
	"deleting": {
		columns: "id bigserial primary key",
		claim:   "delete from box where true",
		value:   "replace(body::text, ' ', '')", headers: "'kind', lower(kind), 'attempt', '1'", balancer: &kafka.Hash{},
		config: `postgres.tables: [{name: box, columns: {id: id, aggregate_id: ref, type: kind, payload: body}, headers: [{name: attempt, value: '1'}]}]
kafka.partitioner: fnv1a
records.headers: {kind: <event_type|lower>}`,
		mistakes: map[string][2]string{
			"header kind": {"|lower", ""}, "partition": {"fnv1a", "crc32"}, "key": {"ref", "tenant"}, "topic": {".order", ".other"},
		},
	},
	"status": {
		columns: "id bigserial primary key, status text not null default 'PENDING'",
		claim:   "update box set status = 'SENT' where status = 'PENDING'",
		value:   "envelope::text", balancer: kafka.Murmur2Balancer{},
		headers: "'eventId', id::text, 'org', tenant, 'at', floor(extract(epoch from created_at) * 1000)::text, 'producer', 'shop'",
		config: `postgres.tables: [{name: box, columns: {id: id, aggregate_id: ref, payload: envelope}, ` +
			`headers: [{column: tenant, name: org}, {column: created_at, name: at, format: millis}, {name: eventId, value: <id>}]}]
records.headers: {producer: shop}`,
		mistakes: map[string][2]string{
			"header org": {"{column: tenant, name: org}, ", ""}, "header at": {"millis", "rfc3339"}, "header producer": {"producer: shop", ""},
			"key": {"ref", "tenant"}, "value": {"envelope", "body"},
		},
	},
}

// TestCompareWithOwnRelay makes one mistake at a time, and then pastes the setting that "walpost compare" proposes.
func TestCompareWithOwnRelay(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	for name, old := range ownRelays {
		t.Run(name, func(t *testing.T) {
			o := old.prepare(t)
			correct := old.config + "\ntopic: " + o.createTopic("order")
			configs := map[string]string{"": correct}
			for want, change := range old.mistakes {
				configs[want] = strings.Replace(correct, change[0], change[1], 1)
			}
			for want, got := range old.compare(o, configs) {
				var found []string
				for _, d := range got.Differences {
					found = append(found, strings.TrimSpace(d.Kind+" "+d.Header))
					key, _, _ := strings.Cut(d.Setting, ":")
					lines := slices.DeleteFunc(strings.Split(configs[want], "\n"), func(line string) bool { return strings.HasPrefix(line, key) })
					configs[want] = strings.Join(append(lines, d.Setting), "\n")
					t.Log(want, "=>", d.Setting)
				}
				if strings.Join(found, ", ") != want || got.Compared != 54 || got.Pending != 6 {
					t.Fatalf("got %q in %+v, want %q in 54 compared and 6 pending events", found, got, want)
				}
			}
			for mistake, got := range old.compare(o, configs) {
				if got.Equal != 54 || got.Pending != 6 {
					t.Errorf("the fix for %q gives %+v:\n%s", mistake, got, configs[mistake])
				}
			}
			if query[bool](o, `select to_regnamespace('walpost') is not null`) {
				t.Error("compare has created walpost's schema")
			}
		})
	}
}

// prepare creates the table and a read-only role, and follows the command's advice up to the publication.
func (r ownRelay) prepare(t *testing.T) *outbox {
	o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr())
	o.exec(`create sequence numbers; create table box (` + r.columns + `, ref text not null, kind text, tenant text, body jsonb,
		envelope json, created_at timestamptz default clock_timestamp(), retries int)`)
	o.exec(fmt.Sprintf(`create role %[1]s login replication; grant select on box to %[1]s; alter role %[1]s set default_transaction_read_only = on`, o.slot))
	o = o.asRole(o.slot)
	proposal, stderr, code := o.runPlain("compare", "--dsn", o.dsn, "--table", "box")
	if want, _, _ := o.runPlain("init", "--dsn", o.db.Config().ConnString(), "--table", "box"); code != 2 || proposal != want || want == "" {
		t.Fatalf("exit code %d and %s%s, want init's proposal %s", code, proposal, stderr, want)
	}
	_, stderr, code = o.runPlain(o.compareArguments(proposal)...)
	_, statement, _ := strings.Cut(stderr, "create publication")
	if code != 2 || statement == "" {
		t.Fatalf("exit code %d, want 2 and a statement: %s", code, stderr)
	}
	o.exec("create publication" + statement)
	return o
}

func (o *outbox) compareArguments(config string) []string {
	file := filepath.Join(o.t.TempDir(), "walpost.yaml")
	must.OK(o.t, os.WriteFile(file, []byte(config), 0o600))
	return []string{"compare", "--config", file, "--dsn", o.dsn, "--brokers", o.brokers[0], "--events", "60", "--wait", "20s", "-o", "json"}
}

// compare runs the command with each configuration. The relay has a backlog, publishes some rows late, and leaves 6 of
// the 60 compared rows in back-off.
func (r ownRelay) compare(o *outbox, configs map[string]string) map[string]*comparecmd.Result {
	t := o.t
	write := func(rows, keys int) {
		o.exec(`insert into box (ref, kind, tenant, body, envelope, retries)
			select 'k' || n % $2, (array['Placed', 'Paid'])[n % 2 + 1], 't' || n % 3, body, json_build_object('v', 1, 'data', body), n % 10
			from (select nextval('numbers') n from generate_series(1, $1)) numbers, jsonb_build_object('n', n, 'price', 9.50) body`, rows, keys)
	}
	awaitReaders := func(n int) {
		testkit.Await(t, "the temporary slots", func() bool {
			return query[int](o, `select count(confirmed_flush_lsn) from pg_replication_slots where database = current_database()`) == n
		})
	}
	write(40, 7)
	results := map[string]*comparecmd.Result{}
	var commands sync.WaitGroup
	defer commands.Wait()
	for name, config := range configs {
		got, program, args := new(comparecmd.Result), binary(t, false), o.compareArguments(config)
		results[name] = got
		commands.Go(func() {
			ran, _ := runner.Command(testkit.Context(t), program, nil, args...) // the exit code is checked
			if err := json.Unmarshal([]byte(ran.Stdout), got); err != nil || ran.Code != 3*min(len(got.Differences), 1) {
				t.Errorf("%q: exit code %d: %s%s", name, ran.Code, ran.Stdout, ran.Stderr)
			}
		})
	}
	awaitReaders(len(configs))
	o.exec(`update box set retries = 8 where retries = 9`)
	for range 8 { // a retry that reorders a key within a transaction would be a difference
		write(10, 13)
	}
	r.publish(o, "retries < 8")
	r.publish(o, "retries = 8")
	commands.Wait()
	awaitReaders(0)
	return results
}

// publish runs one round of the relay over the rows that meet a condition.
func (r ownRelay) publish(o *outbox, due string) {
	claimed, _ := o.db.Query(o.t.Context(), `with claimed as (`+r.claim+` and `+due+` returning *)
		select ref, `+r.value+`, json_build_object(`+r.headers+`) from claimed order by created_at`)
	messages, err := pgx.CollectRows(claimed, func(row pgx.CollectableRow) (m kafka.Message, err error) {
		var headers map[string]string
		err = row.Scan(&m.Key, &m.Value, &headers)
		for name, value := range headers {
			m.Headers = append(m.Headers, kafka.Header{Key: name, Value: []byte(value)})
		}
		return m, err
	})
	must.OK(o.t, err)
	transport := &kafka.Transport{}
	defer transport.CloseIdleConnections()
	w := &kafka.Writer{
		Addr: kafka.TCP(o.brokers...), Topic: o.topic("order"), Transport: transport,
		Balancer: r.balancer, RequiredAcks: kafka.RequireAll, BatchTimeout: 10 * time.Millisecond,
	}
	must.OK(o.t, w.WriteMessages(o.t.Context(), messages...))
	must.OK(o.t, w.Close())
}
