package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/apicurio"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const (
	apicurioOption = "value.converter.apicurio.registry."
	expandOption   = "transforms.outbox.table.expand.json.payload"
)

// TestSchemaRegistry runs the relay with a real Apicurio Registry, which the subtests share.
func TestSchemaRegistry(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	address := apicurio.Start(t)
	for name, keys := range map[string][]string{
		"header":  {expandOption, "false"},
		"prefix":  {expandOption, "false", apicurioOption + "headers.enabled", "false"},
		"ExtJson": {"value.converter", "io.apicurio.registry.utils.converter.ExtJsonConverter"},
	} {
		t.Run("kill with the id in "+name, func(t *testing.T) { killWithTwoTopics(newRegistryOutbox(t, address, keys...)) })
	}
	t.Run("kill in a release", func(t *testing.T) {
		killInRelease(newRegistryOutbox(t, address, expandOption, "false", apicurioOption+"auto-register", "false", apicurioOption+"find-latest", "true"))
	})
	t.Run("replace", func(t *testing.T) {
		replaceWithRegistry(newRegistryOutbox(t, address, apicurioOption+"headers.enabled", "false"))
	})
	t.Run("outages", func(t *testing.T) { registryOutages(t, address) })
}

// registryOutbox is a connector's outbox with Apicurio's Avro converter. Its table accepts any event id, also twice.
type registryOutbox struct {
	*outbox
	registry string
	files    []string // the flags that name the connector
}

func newRegistryOutbox(t *testing.T, address string, keys ...string) *registryOutbox {
	t.Helper()
	o := &registryOutbox{outbox: bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr()), registry: address}
	o.table = "public.out"
	o.exec(`create table out (id text not null default gen_random_uuid(), aggregatetype text, aggregateid text, type text, payload json)`)
	for _, name := range []string{"order", "customer"} {
		testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic(name), Partitions: 1})
	}
	connector, worker := o.connectorFiles(with(append([]string{
		"value.converter", "io.apicurio.registry.utils.converter.AvroConverter", apicurioOption + "url", address + "/apis/registry/v2",
		apicurioOption + "auto-register", "true", expandOption, "true",
	}, keys...)...))
	o.files = []string{"--debezium", connector, "--worker", worker}
	o.command(0, "init")
	return o
}

// command runs a command with the connector, and expects an exit code.
func (o *registryOutbox) command(want int, args ...string) {
	o.t.Helper()
	if stdout, stderr, code := o.runPlain(slices.Concat(args, o.files)...); code != want {
		o.t.Fatalf("%v: exit %d, want %d\n%s%s", args, code, want, stdout, stderr)
	}
}

func (o *registryOutbox) relay(env ...string) *relay {
	o.t.Helper()
	return o.startCommand(failpoints(o.t), nil, env, slices.Concat([]string{"run", "--admin-listen", "127.0.0.1:0", "--log-format", "json"}, o.files)...)
}

func (o *registryOutbox) emit(aggregateType, payload string) {
	o.t.Helper()
	o.exec(`insert into out (aggregatetype, aggregateid, payload) values ($1, '1', $2)`, aggregateType, payload)
}

// request sends a request about the artifact of the topic order, and returns the response's body.
func (o *registryOutbox) request(method, path, body string) string {
	o.t.Helper()
	artifact := o.topic("order") + "-value"
	address := o.registry + "/apis/registry/v2/groups/default/artifacts" + strings.ReplaceAll(path, "ID", artifact)
	request, err := http.NewRequestWithContext(o.t.Context(), method, address, strings.NewReader(body))
	must.OK(o.t, err)
	request.Header = http.Header{"Content-Type": {"application/json"}, "X-Registry-Artifactid": {artifact}, "X-Registry-Artifacttype": {"AVRO"}}
	response, err := http.DefaultClient.Do(request)
	must.OK(o.t, err)
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode >= http.StatusMultipleChoices {
		o.t.Fatalf("%s %s: %s, %s, %v", method, path, response.Status, text, err)
	}
	return string(text)
}

// wantCount waits until the relay has settled every row, and returns a topic's records.
func (o *registryOutbox) wantCount(aggregateType string, want int) []topic.Record {
	o.t.Helper()
	o.awaitConfirmed()
	records := o.read(aggregateType)
	if len(records) != want {
		o.t.Fatalf("topic %s has %d records, want %d", aggregateType, len(records), want)
	}
	return records
}

// awaitRefused waits until the registry's refusal has quarantined so many events in all.
func (o *registryOutbox) awaitRefused(n int) {
	o.t.Helper()
	testkit.Await(o.t, "a refused schema", func() bool {
		return query[int](o.outbox, `select count(*) from walpost.quarantine where state = 'refused' and reason = $1`, health.SchemaRefused) == n
	})
}

// valueWithID is a record's value with the header that may have its schema id.
func valueWithID(r topic.Record) string {
	return fmt.Sprintf("%q %q", r.Value, slices.DeleteFunc(headers(r), func(h string) bool { return !strings.HasPrefix(h, "apicurio.") }))
}

// killWithTwoTopics kills a relay that has the schema id of the topic order. Its successor gets that of customer.
func killWithTwoTopics(o *registryOutbox) {
	o.exec(`alter table out add primary key (id)`)
	r := o.relay(stallAt(12))
	o.emit("order", `{"a": 1}`)
	o.wantCount("order", 1)
	o.exec(`insert into out (id, aggregatetype, aggregateid, payload) select n, 'customer', '1', '{"a": 1}' from generate_series(1, 21) n`)
	o.awaitCount("customer", 11)
	r.kill()
	o.emit("order", `{"b": 1}`)
	r = o.relay()
	records := o.wantCount("customer", 21)
	o.wantCount("order", 2)
	if valueWithID(records[0]) == valueWithID(records[19]) {
		o.t.Errorf("both relays wrote %s, so the test proves nothing", valueWithID(records[0]))
	}
	r.stop()
}

// killInRelease kills a relay that has sent a quarantined row and not marked it. Then the latest version changes.
func killInRelease(o *registryOutbox) {
	const schema = `["null",{"type":"string","doc":"%d"}]`
	o.exec(`alter table out add primary key (id)`)
	r := o.relay(failpoint.Env + "=quarantine.before-released=crash")
	o.emit("order", `{"a": 1}`)
	o.awaitRefused(1)
	o.awaitConfirmed()
	o.request(http.MethodPost, "", fmt.Sprintf(schema, 1))
	_, _, _ = o.runPlain(slices.Concat([]string{"quarantine", "retry", "--code", health.SchemaRefused, "--wait", "1ms"}, o.files)...)
	r.died("quarantine.before-released")
	o.request(http.MethodPut, "/ID", fmt.Sprintf(schema, 2))
	r = o.relay()
	o.awaitQuarantined("published", 1)
	o.emit("order", `{"a": 1}`)
	if records := o.wantCount("order", 2); valueWithID(records[0]) == valueWithID(records[1]) {
		o.t.Errorf("both relays wrote %s, so the test proves nothing", valueWithID(records[0]))
	}
	r.stop()
}

// replaceWithRegistry follows the hints for an incompatible schema, and for an event that has no row to convert.
func replaceWithRegistry(o *registryOutbox) {
	file := filepath.Join(o.t.TempDir(), "payload")
	replace := func(code int, id string, payload []byte, flags ...string) {
		must.OK(o.t, os.WriteFile(file, payload, 0o600))
		o.command(code, append([]string{"quarantine", "replace", id, "--payload", file, "--reason", "corrected"}, flags...)...)
	}
	r := o.relay()
	o.emit("order", `{"größe": 1}`)
	good := o.wantCount("order", 1)[0].Value

	// Kafka refuses these events, so the quarantine has their records and not their rows.
	o.exec(`insert into out (aggregatetype, aggregateid, payload)
		select 'order', key, json_build_object('pad', string_agg(md5(n::text), '')) from unnest('{1,2}'::text[]) key, generate_series(1, 100000) n group by key`)
	o.awaitQuarantined("refused", 2)
	replace(2, "1", []byte(`{"größe": 1}`))
	replace(0, "1", good)
	o.command(0, "quarantine", "discard", "2", "--reason", "inserted again")

	o.request(http.MethodPut, "/ID", `{"type":"record","name":"payload","fields":[{"name":"größe","type":["null","int"],"default":null}]}`)
	o.request(http.MethodPost, "/ID/rules", `{"type":"COMPATIBILITY","config":"BACKWARD"}`)
	o.emit("order", `{"größe": "M"}`)
	o.awaitRefused(1)
	replace(2, "3", []byte(`{"größe": "L"}`))
	replace(0, "3", []byte(`{"größe": 1, "planned": 1}`), "--plan")
	if latest := o.request(http.MethodGet, "/ID", ""); strings.Contains(latest, "planned") {
		o.t.Errorf("a plan has registered %s", latest)
	}
	replace(0, "3", []byte(`{"größe": 1}`))

	o.emit("order", `{"größe": "M"}`)
	o.awaitRefused(1)
	o.request(http.MethodDelete, "/ID/rules", "")
	o.command(0, "quarantine", "retry", "--code", health.SchemaRefused)
	for _, record := range o.wantCount("order", 4)[1:3] {
		if !bytes.Equal(record.Value, good) {
			o.t.Errorf("a replacement is %q, want %q", record.Value, good)
		}
	}
	r.stop()
}

// registryOutages puts a proxy before the registry, which refuses the login and then does not respond.
func registryOutages(t *testing.T, address string) {
	t.Helper()
	target, err := url.Parse(address)
	must.OK(t, err)
	var refuses, hangs atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch {
		case refuses.Load():
			w.WriteHeader(http.StatusUnauthorized)
		case hangs.Load():
			_, _ = io.Copy(io.Discard, req.Body) // the server notices a closed connection only after the body
			<-req.Context().Done()
		default:
			httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, req)
		}
	}))
	t.Cleanup(proxy.Close)
	o := newRegistryOutbox(t, proxy.URL)
	r := o.relay()
	refuses.Store(true)
	o.emit("order", `{"a": 1}`)
	r.awaitReason(health.RegistryUnreachable.String())
	refuses.Store(false)
	o.wantCount("order", 1)
	r.awaitReady()

	hangs.Store(true)
	began := time.Now()
	o.emit("order", `{"b": 1}`)
	if s := r.await("an unready relay", func(s admin.Status) bool { return !s.Ready }); value(s.Reason) != health.RegistryUnreachable.String() {
		t.Errorf("the reason is %s", value(s.Reason))
	}
	r.probesWhileHolding(health.RegistryUnreachable.String())
	r.stop()
	if took := time.Since(began); took > 25*time.Second {
		t.Errorf("the report and the shutdown took %s", took)
	}
	hangs.Store(false)
	r = o.relay()
	o.wantCount("order", 2)
	r.stop()
}

// TestUnmergeablePayloadIsReplaced follows the hint of an expanded payload whose elements have no common schema.
func TestUnmergeablePayloadIsReplaced(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newRegistryOutbox(t, "", "value.converter", "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable", "false")
	r := o.relay()
	o.emit("order", `{"lines": [{"price": {}}, {"price": {"off": 10}}, {"price": {"off": 2.5}}]}`)
	o.awaitQuarantined("refused", 1)
	file := filepath.Join(t.TempDir(), "payload.json")
	must.OK(t, os.WriteFile(file, []byte(`{"lines": [{"price": {}}, {"price": {"off": 10.0}}, {"price": {"off": 2.5}}]}`), 0o600))
	o.command(0, "quarantine", "replace", "1", "--payload", file, "--reason", "corrected")
	const want = `{"lines":[{"price":{"off":null}},{"price":{"off":10.0}},{"price":{"off":2.5}}]}`
	if got := string(o.wantCount("order", 1)[0].Value); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	r.stop()
}
