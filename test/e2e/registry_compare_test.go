package e2e

import (
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/apicurio"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestRebuiltRecordsWithSchemaIDs compares rebuilt records with earlier ones that got their schema id under another topic.
func TestRebuiltRecordsWithSchemaIDs(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	address := apicurio.Start(t)
	const keyOption = "key.converter.apicurio.registry."
	for name, keys := range map[string][]string{
		"header":     nil,
		"prefix":     {apicurioOption + "headers.enabled", "false"},
		"ExtJson":    {"value.converter", "io.apicurio.registry.utils.converter.ExtJsonConverter"},
		"content id": {apicurioOption + "headers.enabled", "false", apicurioOption + "use-id", "contentId"},
		"key": {
			"key.converter", "io.apicurio.registry.utils.converter.AvroConverter", keyOption + "url", address + "/apis/registry/v2",
			keyOption + "auto-register", "true", keyOption + "headers.enabled", "false",
		},
	} {
		t.Run(name+" in reports", func(t *testing.T) { reportWithTwoTopics(newRegistryOutbox(t, address, keys...)) })
		t.Run(name+" in a backfill", func(t *testing.T) {
			expand := name == "ExtJson" || name == "content id" // an expanded Avro event repeats if it gets another id
			backfillWithTwoTopics(newRegistryOutbox(t, address, append(keys, expandOption, strconv.FormatBool(expand))...))
		})
	}
}

// publishOrderFirst gives the topic customer a published, a discarded and a quarantined event, with the schema id of the
// topic order. Every later reader of the table meets only customer.
func (o *registryOutbox) publishOrderFirst() {
	o.t.Helper()
	o.emit("order", `{"a": "deleted"}`)
	o.emit("customer", `{"a": "small"}`)
	o.exec(`insert into out (aggregatetype, aggregateid, payload)
		select 'customer', key, json_build_object('a', string_agg(md5(n::text), '')) from unnest('{2,3}'::text[]) key, generate_series(1, 100000) n group by key`)
	o.awaitQuarantined("refused", 2)
	o.command(0, "quarantine", "discard", "1", "--reason", "must not be published")
	o.wantCount("customer", 1)
	o.exec(`delete from out where aggregatetype = 'order'`)
}

func reportWithTwoTopics(o *registryOutbox) {
	r := o.relay()
	o.publishOrderFirst()
	var replay struct {
		Events int
		Left   map[string]int `json:"left_out"`
		There  int            `json:"still_in_topics"`
	}
	o.report(&replay, "replay", "--aggregate", "customer", "--without-quarantined", "--plan")
	if replay.Events != 1 || replay.There != 1 || replay.Left["discarded"] != 1 || replay.Left["quarantined"] != 1 {
		o.t.Errorf("the replay's plan is %+v", replay)
	}
	o.command(0, "verify", "--settle", "0s", "--shared")
	r.stop()
	o.emit("customer", `{"a": "in the slot"}`)
	o.command(0, "peek")
	o.wantNothingRegistered("customer")
}

// TestSharedIDWithSchemaIDs checks that verify tells two events of one id apart, although their Avro bodies are equal.
func TestSharedIDWithSchemaIDs(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newRegistryOutbox(t, apicurio.Start(t), apicurioOption+"headers.enabled", "false")
	r := o.relay()
	o.exec(`insert into out (id, aggregatetype, aggregateid, payload)
		select md5('1')::uuid, 'order', '1', json_build_object(member, true) from unnest('{paid,shipped}'::text[]) member`)
	o.wantCount("order", 2)
	stdout, _, _ := o.runPlain(slices.Concat([]string{"verify", "--settle", "0s", "-o", "json"}, o.files)...)
	var report struct{ Counts map[string]int }
	must.OK(t, json.Unmarshal([]byte(stdout), &report))
	if report.Counts["shared_id"] == 0 {
		t.Errorf("verify counts %v", report.Counts)
	}
	r.stop()
}

func backfillWithTwoTopics(o *registryOutbox) {
	o.exec(`alter table out add primary key (id)`)
	r := o.relay()
	r.awaitReady()
	older := testkit.Connect(o.t, o.dsn)
	testkit.ExecOn(o.t, older, "begin; select pg_current_xact_id()") // so that the backfill reads all later rows
	o.publishOrderFirst()
	r.stop()
	testkit.ExecOn(o.t, older, "rollback")
	testkit.Await(o.t, "a free slot", func() bool {
		return query[bool](o.outbox, `select not active from pg_replication_slots where slot_name = $1`, o.slot)
	})
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	o.emit("customer", `{"a": "missing"}`)

	var recovery struct{ Cost struct{ Events, Again int } }
	o.report(&recovery, "recover", "--plan")
	if cost := recovery.Cost; cost.Events != 2 || cost.Again != 0 { // the missing event and the quarantined one
		o.t.Errorf("the recovery's plan is %+v", cost)
	}
	o.wantNothingRegistered("customer")

	_, _, _ = o.runPlain(slices.Concat([]string{"recover", "--offline"}, o.files)...) // the deleted row leaves the gap unproven
	if records := o.read("customer"); len(records) != 2 {
		o.t.Errorf("the topic has %d records after the backfill, want 2", len(records))
	}
	if open := o.quarantined("refused") + o.quarantined("behind"); open != 1 {
		o.t.Errorf("%d events are in quarantine after the backfill, want 1", open)
	}
}

// report runs a command that succeeds, and decodes its JSON.
func (o *registryOutbox) report(into any, args ...string) {
	o.t.Helper()
	stdout, stderr, code := o.runPlain(slices.Concat(args, []string{"-o", "json"}, o.files)...)
	if code != 0 {
		o.t.Fatalf("%v: exit %d\n%s%s", args, code, stdout, stderr)
	}
	must.OK(o.t, json.Unmarshal([]byte(stdout), into))
}

// wantNothingRegistered checks that the registry has no schema for the values of a topic.
func (o *registryOutbox) wantNothingRegistered(aggregateType string) {
	o.t.Helper()
	name := o.topic(aggregateType) + "-value"
	request, err := http.NewRequestWithContext(o.t.Context(), http.MethodGet, o.registry+"/apis/registry/v2/groups/default/artifacts/"+name, nil)
	must.OK(o.t, err)
	response, err := http.DefaultClient.Do(request)
	must.OK(o.t, err)
	must.OK(o.t, response.Body.Close())
	if response.StatusCode != http.StatusNotFound {
		o.t.Errorf("artifact %s: %s", name, response.Status)
	}
}
