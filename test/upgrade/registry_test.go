package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/apicurio"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const apicurioConnector = `name=outbox
connector.class=io.debezium.connector.postgresql.PostgresConnector
topic.prefix={name}
plugin.name=pgoutput
slot.name={name}
publication.name={name}
database.hostname=unused
database.user=unused
database.dbname=unused
snapshot.mode=no_data
table.include.list=public.out
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=io.apicurio.registry.utils.converter.AvroConverter
value.converter.apicurio.registry.auto-register=true
value.converter.apicurio.registry.headers.enabled=false
transforms=o
transforms.o.type=io.debezium.transforms.outbox.EventRouter
transforms.o.route.topic.replacement={name}${routedByValue}
`

// TestFromBinariesWithSchemaIDs kills a relay with events in flight and in quarantine. Its successor of another version
// meets the topics in the other order, and so gets another global id from Apicurio.
func TestFromBinariesWithSchemaIDs(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	registry := apicurio.Start(t)
	for direction, binary := range versionChanges(t) {
		t.Run(direction, func(t *testing.T) {
			s := newSite(t, false)
			s.connector = true
			testkit.CreateTopic(t, s.brokers, s.invoiceTopic(), 1)
			file := filepath.Join(t.TempDir(), "connector.properties")
			must.OK(t, os.WriteFile(file, []byte(s.fill(apicurioConnector)+"value.converter.apicurio.registry.url="+registry+"/apis/registry/v2\n"), 0o600))
			s.exec(`create table out (id uuid primary key default gen_random_uuid(), aggregatetype text, aggregateid text, type text, payload json)`)
			s.must(binary.first, s.owner, "init", "--debezium", file)
			emit := func(suffix, key string, from, to int) {
				s.exec(fmt.Sprintf(`insert into out (aggregatetype, aggregateid, payload)
					select '%s', '%s', json_build_object('a', 'event-' || n || '.') from generate_series(%d, %d) n`, suffix, key, from, to))
			}
			writeOrders := func(from, to int) { emit("", "free", from, to) }

			r := s.start(binary.first, "--debezium", file)
			emit(".invoices", "1", 1, 1)
			s.exec(`insert into out (aggregatetype, aggregateid, payload)
				select '', 'blocked', json_build_object('a', string_agg(md5(n::text), '')) from generate_series(1, 100000) n`)
			emit("", "blocked", 21, 23)
			r.Await("the events are in quarantine", func() bool { return s.hasOpenEntries(4) })
			s.killInFlight(r, 1, 10, writeOrders)

			s.awaitStopped()
			r = s.start(binary.second, "--debezium", file)
			writeOrders(11, 20)
			emit(".invoices", "1", 2, 2)
			s.awaitCheckpoint(r)
			s.must(binary.second, s.owner, "quarantine", "discard", "1", "--reason", "too large", "--debezium", file)
			r.Await("the quarantine is empty", func() bool { return s.hasOpenEntries(0) })
			r.End(syscall.SIGTERM)

			wantEachOnce(t, testkit.ReadAll(t, s.brokers, s.invoiceTopic()), 2)
			if ids := wantEachOnce(t, testkit.ReadAll(t, s.brokers, s.name), 23); len(ids) < 2 {
				t.Error("both relays wrote the same schema id, so the test proves nothing")
			}
		})
	}
}

// wantEachOnce checks that the records are the events from 1 to total, and returns their schema ids.
func wantEachOnce(t *testing.T, records []topic.Record, total int) (ids map[string]bool) {
	t.Helper()
	ids = make(map[string]bool)
	var all strings.Builder
	for _, r := range records {
		ids[string(r.Value[:9])] = true
		all.Write(r.Value)
	}
	for n := 1; n <= total; n++ {
		if copies := strings.Count(all.String(), fmt.Sprintf("event-%d.", n)); copies != 1 {
			t.Errorf("event %d has %d records", n, copies)
		}
	}
	if len(records) != total {
		t.Errorf("%d records, want %d", len(records), total)
	}
	return ids
}
