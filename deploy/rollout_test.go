package deploy

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const orderTopic = "outbox.event.order"

// TestRollout runs the commands of docs/kubernetes.md on real pods, while an application writes.
func TestRollout(t *testing.T) {
	tier.Long(t, tier.Builds)
	s := newSite(t)
	section := func(heading string) manual.Section { return manual.Read(t, "kubernetes.md", heading) }
	install, upgrade := section("Install"), section("Upgrade").Line("helm upgrade")
	const (
		baselineImage = " --set-string image.tag=" + testkit.BaselineCommit
		listRelays    = "kubectl get pods -l app=walpost-shop -o name"
	)
	step := func(script string) {
		t.Helper()
		s.sh(script)
		testkit.AwaitWithin(t, 2*time.Minute, "exactly two pods", func() bool { return strings.Count(s.sh(listRelays), "\n") == 2 })
		s.awaitPublished(s.written() + 20)
	}

	write(t, filepath.Join(s.dir, "my-values.yaml"), manual.Fill(t, install.Block("databases:"),
		"registry.example.com/walpost", s.repository, "0.1.0", "test", "kafka:9093", s.broker, "tls: {", "tls: {server_name: localhost, "))
	s.sh(install.Block("create secret"))
	s.sh("git -C deploy/.. archive --prefix=baseline/ " + testkit.BaselineCommit + " deploy/helm | tar -x")
	s.sh(manual.Fill(t, install.Line("helm install"), "deploy/helm", "baseline/deploy/helm") + baselineImage)
	stopWrites := s.startWrites()
	s.awaitPublished(20)
	step(upgrade + baselineImage) // the hook must work with an image that is older than the chart
	step(upgrade)
	t.Log("the upgrade with stopped relays, which a conversion of the tables needs")
	stopped := section("Commands that need stopped relays")
	s.sh(stopped.Step(1).Block("scale"))
	s.sh(upgrade)
	step(stopped.Step(3).Block("scale"))
	s.sh(section("Upgrade").Inline("kubectl logs"))

	t.Log("bad upgrades leave the relays alone")
	relays := s.sh(listRelays)
	for values, code := range map[string]string{
		"defaults.config.kafka.sasl.mechanism=PLAIN,defaults.config.kafka.sasl.username=nobody": "topic_acl",
		"defaults.config.topic=absent": "topic",
	} {
		out, err := s.try(upgrade + " --set " + values)
		out += s.sh(section("Upgrade").Inline("kubectl logs"))
		if err == nil || !strings.Contains(out, "fail  "+code+" ") || !strings.Contains(out, "check.enabled=false") || s.sh(listRelays) != relays {
			t.Fatalf("the upgrade with %s: %v\n%s", values, err, out)
		}
	}

	t.Log("each pod is deleted")
	for pod := range strings.FieldsSeq(s.sh(listRelays)) {
		step("kubectl delete " + pod + "; kubectl rollout status deploy/walpost-shop")
	}

	t.Log("the slot is lost, with running and with stopped relays")
	s.dropSlot()
	s.sh("kubectl wait pod -l app=walpost-shop --for=condition=Ready=false --timeout=2m")
	step(section("When a relay needs an operator").Block("recover"))
	s.sh(stopped.Step(1).Block("scale"))
	s.dropSlot()
	out := s.sh(stopped.Step(2).Block("jq"))
	if code := s.sh("kubectl get pod walpost-command -o jsonpath={..exitCode}"); code != "0" {
		t.Fatalf("the command exited with %s:\n%s", code, out)
	}
	step(stopped.Step(3).Block("scale"))

	t.Log("a rollback to the last good revision")
	step(manual.Fill(t, section("Upgrade").Inline("helm rollback walpost"), "REVISION", "4"))

	t.Log("the slot outlives the release")
	uninstall := section("Uninstall").Inline("helm uninstall")
	s.sh(uninstall)
	step(install.Line("helm install"))
	s.sh(install.Line("/walpost status"))
	want := stopWrites()
	s.awaitPublished(s.written())
	s.sh(uninstall)

	got := map[string]int{}
	for _, record := range testkit.ReadAll(t, s.kafka.Addr(), orderTopic) {
		key := string(record.Key)
		if got[key]++; string(record.Value) != strconv.Itoa(got[key]) {
			t.Fatalf("record %d of aggregate %s is its event %s", got[key], key, record.Value)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("the aggregates have %v records, want %v", got, want)
	}
	t.Logf("compared %d events", s.written())
}

// startWrites writes 20 events a second, each with its number within its aggregate. stop returns the last numbers.
func (s *site) startWrites() (stop func() map[string]int) {
	const insert = `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), 'order', $1, 'Changed', to_jsonb($2::int), now())`
	conn, last := testkit.Connect(s.t, s.writerDSN), map[string]int{}
	ctx, cancel := context.WithCancel(s.t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		tick := time.Tick(50 * time.Millisecond)
		for n := 0; ctx.Err() == nil; n++ {
			key := strconv.Itoa(n % 7)
			last[key]++
			if _, err := conn.Exec(context.WithoutCancel(ctx), insert, key, last[key]); err != nil {
				s.t.Errorf("write an event: %v", err)
				return
			}
			<-tick
		}
	})
	s.t.Cleanup(writer.Wait)
	return func() map[string]int {
		cancel()
		writer.Wait()
		return last
	}
}

func (s *site) written() (events int) {
	s.t.Helper()
	must.OK(s.t, s.db.QueryRow(s.t.Context(), "select count(*) from outbox_events").Scan(&events))
	return events
}

func (s *site) awaitPublished(events int) {
	s.t.Helper()
	must.OK(s.t, testkit.AwaitFor(s.t.Context(), 2*time.Minute, time.Second, fmt.Sprint(events, " records"), func() (bool, error) {
		return len(testkit.ReadAll(s.t, s.kafka.Addr(), orderTopic)) >= events, nil
	}))
}

// dropSlot competes with the relays, which take the slot again as soon as it is free.
func (s *site) dropSlot() {
	s.t.Helper()
	testkit.Await(s.t, "the slot to be dropped", func() bool {
		_, err := s.db.Exec(s.t.Context(), "select pg_terminate_backend(active_pid), pg_drop_replication_slot(slot_name) from pg_replication_slots")
		return err == nil
	})
}
