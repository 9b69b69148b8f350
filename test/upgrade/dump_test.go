package upgrade

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

var update = flag.Bool("update", false, "let the baseline write its dumps to testdata")

// record is a line of testdata/COMMIT.jsonl.
type record struct {
	Partition  int
	Key, Value string
	Headers    [][2]string
}

// notSQL matches the comments, the psql commands and the empty lines of a dump.
var notSQL = regexp.MustCompile(`(?m)^(--|-- (Name|Data for Name|Dumped|PostgreSQL).*|\\.*|SET transaction_timeout.*|)\n`)

// dump writes the database and the topic to testdata.
func (s *site) dump() {
	tool, err := s.server.Server.Tool(s.t.Context(), "pg_dump")
	must.OK(s.t, err)
	sql := notSQL.ReplaceAllString(s.must(tool, "", "--inserts", s.admin), "")
	var records strings.Builder
	for _, r := range testkit.ReadAll(s.t, s.brokers, s.name) {
		line := record{Partition: r.Partition, Key: string(r.Key), Value: string(r.Value)}
		for _, h := range r.Headers {
			line.Headers = append(line.Headers, [2]string{h.Key, string(h.Value)})
		}
		must.OK(s.t, json.NewEncoder(&records).Encode(line))
	}
	for extension, text := range map[string]string{".sql": sql, ".jsonl": records.String()} {
		must.OK(s.t, os.WriteFile("testdata/"+testkit.BaselineCommit+extension, []byte(strings.ReplaceAll(text, s.name, "{name}")), 0o644))
	}
}

// restoreDump loads a file of testdata into a new database, and returns its DSN.
func restoreDump(t *testing.T, file string) string {
	t.Helper()
	dump, err := os.ReadFile("testdata/" + file)
	must.OK(t, err)
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, string(dump))
	return dsn
}

var outboxRow = regexp.MustCompile(`(?m)^INSERT INTO public\.outbox_events .*\n`)

// restore brings the site into the state that runBaseline has left. A dump has no WAL and no slot, so the
// events are inserted again around a new slot.
func (s *site) restore(old storedFormat) {
	t, ctx := s.t, s.t.Context()
	read := func(extension string) string {
		text, err := os.ReadFile("testdata/" + old.commit + extension)
		must.OK(t, err)
		return s.fill(string(text))
	}
	sql := read(".sql")
	rows := outboxRow.FindAllString(sql, -1)
	testkit.Exec(t, s.admin, outboxRow.ReplaceAllString(sql, ""), strings.Join(rows[:checkpointed], ""))
	s.exec("select pg_create_logical_replication_slot('{name}', 'pgoutput')")

	transport := &kafka.Transport{}
	defer transport.CloseIdleConnections()
	client := &kafka.Client{Addr: kafka.TCP(s.brokers...), Transport: transport}
	cluster, err := client.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{s.name}})
	must.OK(t, err)
	s.exec(`update walpost.checkpoint set system_identifier = (select system_identifier from pg_control_system()),
		lsn = (select confirmed_flush_lsn from pg_replication_slots where slot_name = slot), kafka_cluster = '` + cluster.ClusterID + `'`)
	switch {
	case old.current:
		s.exec(fmt.Sprintf(relocate, "last_transactions = '{}', last_rows = '{}', counted_tables = null"))
	case old != storedFormats[0]:
		s.exec(fmt.Sprintf(relocate, "recent = '{}'"))
	}
	testkit.Exec(t, s.admin, rows[checkpointed:]...)

	partitions := map[int][]kafka.Record{}
	for line := range strings.Lines(read(".jsonl")) {
		var r record
		must.OK(t, json.Unmarshal([]byte(line), &r))
		out := kafka.Record{Key: kafka.NewBytes([]byte(r.Key)), Value: kafka.NewBytes([]byte(r.Value))}
		for _, h := range r.Headers {
			out.Headers = append(out.Headers, kafka.Header{Key: h[0], Value: []byte(h[1])})
		}
		partitions[r.Partition] = append(partitions[r.Partition], out)
	}
	for partition, records := range partitions {
		answer, err := client.Produce(ctx, &kafka.ProduceRequest{Topic: s.name, Partition: partition, RequiredAcks: kafka.RequireAll, Records: kafka.NewRecordReader(records...)})
		must.OK(t, err)
		must.OK(t, answer.Error)
	}
}

// relocate replaces the values of version 2 that only hold on the servers where the dump was made:
// transaction ids, OIDs, statistics, and the ids of the producer and the topic. With the dump's database id, two sites would be clones.
// Its argument resets the latest transactions and rows, whose columns depend on the format.
const relocate = `
update walpost.checkpoint set written_by = pg_current_xact_id(), published_before = pg_current_xact_id(), next_before = null, next_lsn = null, newer_before = null,
  publication = '', tables = array['outbox_events'::regclass::oid || ' public.outbox_events'], %s, deleted = null, counted_in = '', producers = '{}',
  database_id = left(md5('{name}'), 12);
update walpost.checkpoint_offset set topic_id = null`
