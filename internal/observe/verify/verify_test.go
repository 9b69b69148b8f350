package verify_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// empty is a Kafka without topics. It calls the function when it is read.
type empty func()

func (e empty) Scan(context.Context, dedup.ScanOptions, func([]dedup.Record) error) (map[dedup.Partition]*dedup.Span, error) {
	e()
	return nil, nil
}

func (e empty) ScanAt(context.Context, dedup.Partition, int64) ([]dedup.Record, error) {
	return nil, nil
}

func (e empty) DescribeTopics(context.Context, []string) (map[string]dedup.TopicInfo, error) {
	return nil, nil
}

// outbox is one without a relay, and what it takes to compare it.
func outbox(t *testing.T) (opt verify.Options, other *pgx.Conn) {
	t.Helper()
	dsn, name, table := testkit.Postgres(t, 0).NewDB(t), testkit.Unique("verify"), catalog.Table{Schema: "public", Name: "outbox_events"}
	server, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	if _, err := setup.Install(t.Context(), server, setup.Desired{Slot: name, Publication: name, Tables: []catalog.Table{table}, CreateTables: true, Checkpoint: true}); err != nil {
		t.Fatal(err)
	}
	outbox := tables.Own(&config.Config{Topic: "<aggregate_type>", Postgres: config.Postgres{Tables: []config.Table{{Schema: table.Schema, Name: table.Name}}}})
	translator, err := outbox.NewTranslator()
	must.OK(t, err)
	none := func(context.Context, []string) (map[string]bool, error) { return nil, nil }
	opt = verify.Options{Conn: testkit.Connect(t, dsn), Slot: name, Translator: translator, Timed: true, InTables: none, Kafka: empty(func() {})}
	set, err := outbox.Resolve(t.Context(), opt.Conn, tables.ForSnapshot)
	must.OK(t, err)
	opt.Tables = set.Readable()
	return opt, testkit.Connect(t, dsn)
}

// compare looks at what is committed now.
func compare(t *testing.T, opt verify.Options) *verify.Report {
	t.Helper()
	must.OK(t, opt.Conn.QueryRow(t.Context(), `select pg_snapshot_xmax(pg_current_snapshot())::text`).Scan(&opt.PublishedBefore))
	report, err := verify.Run(t.Context(), opt)
	must.OK(t, err)
	return report
}

// TestI9RowsGoMeanwhile: no cleanup takes the rows of missing events away before they are named. What another program
// deletes meanwhile cannot be proven to be in Kafka.
func TestI9RowsGoMeanwhile(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), 'order', n::text, 'Created', '{}', now() from generate_series(1, 3) n`)
	opt.Kafka = empty(func() {
		var cleans bool
		if err := other.QueryRow(t.Context(), `select pg_try_advisory_lock(hashtextextended('walpost cleanup', 0))`).Scan(&cleans); err != nil || cleans {
			t.Errorf("a cleanup may begin: %t, %v", cleans, err)
		}
		if _, err := other.Exec(t.Context(), `delete from outbox_events where aggregate_id = '2'`); err != nil {
			t.Error(err)
		}
	})
	report := compare(t, opt)
	if diff := cmp.Diff(map[verify.Kind]int64{verify.Missing: 2, verify.Unproven: 1}, report.Counts); diff != "" || report.Events != 3 {
		t.Errorf("%d events (-want +got):\n%s", report.Events, diff)
	}
}

// TestI9BesideAnOpenTransaction: a transaction is open, and a newer one has written an event. An operator has advanced the slot, and
// the event is in no topic: it is missing, and does not wait for the relay.
func TestI9BesideAnOpenTransaction(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	open, err := pgx.ConnectConfig(t.Context(), other.Config())
	must.OK(t, err)
	defer func() { must.OK(t, open.Close(context.WithoutCancel(t.Context()))) }()
	testkit.ExecOn(t, open, `begin`)
	testkit.ExecOn(t, open, `select pg_current_xact_id()`)
	testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at) values (gen_random_uuid(), 'order', 'a', 'Created', '{}', now())`)
	must.OK(t, opt.Conn.QueryRow(t.Context(), `select pg_snapshot_xmin(pg_current_snapshot())::text`).Scan(&opt.PublishedBefore))
	opt.Confirmed = func(ctx context.Context) (point string, err error) {
		testkit.Await(t, "a slot that has confirmed everything", func() bool {
			testkit.ExecOn(t, other, `select pg_replication_slot_advance($1, pg_current_wal_lsn())`, opt.Slot)
			point, err = slot.ConfirmedSeen(ctx, opt.Conn, opt.Slot, 0)
			return err != nil || point != ""
		})
		return point, err
	}
	report, err := verify.Run(t.Context(), opt)
	must.OK(t, err)
	if diff := cmp.Diff(map[verify.Kind]int64{verify.Missing: 1}, report.Counts); diff != "" {
		t.Error(diff)
	}
}

// TestI9RowWithoutATime: nothing says that it is not of the window.
func TestI9RowWithoutATime(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	testkit.ExecOn(t, other, `alter table outbox_events alter created_at drop not null`)
	testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		select gen_random_uuid(), 'order', 'a', 'Created', '{}', now(), at from unnest(array[now() - interval '1 day', null]) at`)
	opt.To = time.Now()
	opt.From = opt.To.Add(-time.Hour)
	if report := compare(t, opt); report.Counts[verify.Missing] != 1 {
		t.Errorf("found: %v", report.Counts)
	}
}

// expiring is a Kafka whose topic has removed all old records. Those of the last hour are there, and are none.
type expiring struct{ empty }

func (expiring) Scan(_ context.Context, opt dedup.ScanOptions, _ func([]dedup.Record) error) (map[dedup.Partition]*dedup.Span, error) {
	return map[dedup.Partition]*dedup.Span{{Topic: "order"}: {Cut: opt.From.IsZero(), Count: 1}}, nil
}

func (expiring) DescribeTopics(context.Context, []string) (map[string]dedup.TopicInfo, error) {
	return map[string]dedup.TopicInfo{"order": {Exists: true, Keeps: time.Hour}}, nil
}

// TestRowWithoutATimeExpired: the record of a row without a time may have been removed with others that were old. It is
// missing only if something else tells that the row is new.
func TestRowWithoutATimeExpired(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	opt.Kafka = expiring{}
	opt.To = time.Now()
	opt.From = opt.To.Add(-time.Hour)
	next := func() (id string) {
		t.Helper()
		must.OK(t, other.QueryRow(t.Context(), "select pg_snapshot_xmax(pg_current_snapshot())::text").Scan(&id))
		return id
	}
	testkit.ExecOn(t, other, `alter table outbox_events alter created_at drop not null`)
	before := next()
	testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at) values (gen_random_uuid(), 'order', 'a', 'Created', '{}', now(), null)`)
	for _, tc := range []struct {
		since string
		want  map[verify.Kind]int64
	}{{"", map[verify.Kind]int64{verify.Unproven: 1}}, {before, map[verify.Kind]int64{verify.Missing: 1}}, {next(), nil}} {
		opt.Since = tc.since
		if diff := cmp.Diff(tc.want, compare(t, opt).Counts); diff != "" {
			t.Errorf("rows count from transaction %q on (-want +got):\n%s", tc.since, diff)
		}
	}
}

// untold is a Kafka whose topic has removed old records, and that does not say how long it keeps them.
type untold struct{ expiring }

var errUntold = errors.New("no right to describe the topic")

func (untold) Scan(context.Context, dedup.ScanOptions, func([]dedup.Record) error) (map[dedup.Partition]*dedup.Span, error) {
	return map[dedup.Partition]*dedup.Span{{Topic: "order"}: {Cut: true, First: time.Now().Add(-time.Hour), Count: 1}}, nil
}

func (untold) DescribeTopics(context.Context, []string) (map[string]dedup.TopicInfo, error) {
	return map[string]dedup.TopicInfo{"order": {Exists: true, Unknown: errUntold}}, nil
}

// TestI9UntoldRetention: without the right to see how long a topic keeps its records, nothing tells whether it had those of old
// events. The error names the cause, and what is missing for certain is still found.
func TestI9UntoldRetention(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	opt.Kafka = untold{}
	for missing, ago := range []string{"1 day", "1 minute"} {
		testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
			values (gen_random_uuid(), 'order', 'a', 'Created', '{}', now() - $1::interval, now() - $1::interval)`, ago)
		must.OK(t, opt.Conn.QueryRow(t.Context(), `select pg_snapshot_xmax(pg_current_snapshot())::text`).Scan(&opt.PublishedBefore))
		report, err := verify.Run(t.Context(), opt)
		if !errors.Is(err, errUntold) || report == nil || report.Counts[verify.Missing] != int64(missing) {
			t.Errorf("with an event of %s ago: %v, %+v", ago, err, report)
		}
	}
}

// secretive is a Kafka that does not list the topic "order" for this principal.
type secretive struct{ empty }

func (secretive) DescribeTopics(context.Context, []string) (map[string]dedup.TopicInfo, error) {
	return map[string]dedup.TopicInfo{"order": {Hidden: true}}, nil
}

// TestHiddenTopic: events are not missing because their topic may not be seen. Those of a topic that does not exist are.
func TestHiddenTopic(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	opt.Kafka = secretive{func() {}}
	testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), type, 'a', 'Created', '{}', now() from unnest(array['order', 'order', 'gone']) type`)
	must.OK(t, opt.Conn.QueryRow(t.Context(), `select pg_snapshot_xmax(pg_current_snapshot())::text`).Scan(&opt.PublishedBefore))
	report, err := verify.Run(t.Context(), opt)
	if !client.IsDenied(err) || report == nil || report.Counts[verify.Missing] != 1 {
		t.Errorf("%v, %+v", err, report)
	}
}

// grown is a Kafka with a topic that keeps records for an hour. Its partition 1 has had its first record half an hour ago.
type grown struct {
	empty
	whole bool
}

func (g grown) Scan(context.Context, dedup.ScanOptions, func([]dedup.Record) error) (map[dedup.Partition]*dedup.Span, error) {
	return map[dedup.Partition]*dedup.Span{
		{Topic: "order"}:            {Cut: true, Count: 2, First: time.Now().Add(-time.Hour)},
		{Topic: "order", Number: 1}: {Whole: g.whole, Count: 2, First: time.Now().Add(-time.Hour / 2)},
	}, nil
}

func (grown) DescribeTopics(context.Context, []string) (map[string]dedup.TopicInfo, error) {
	return map[string]dedup.TopicInfo{"order": {Exists: true, Keeps: time.Hour}}, nil
}

// TestExpiredBeforePartitionsWereAdded: the key of an event belongs to a partition that was added later. The topic has
// removed the record from another one.
func TestExpiredBeforePartitionsWereAdded(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	key := "0"
	for n := 1; codec.PartitionOf([]byte(key), 2) != 1; n++ {
		key = strconv.Itoa(n)
	}
	testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		select gen_random_uuid(), 'order', $1, 'Created', '{}', now() - ago, now() - ago from unnest(array[interval '1 day', '45 minutes', '1 minute']) ago`, key)
	for whole, missing := range map[bool]int64{true: 2, false: 3} {
		opt.Kafka = grown{whole: whole}
		if diff := cmp.Diff(map[verify.Kind]int64{verify.Missing: missing}, compare(t, opt).Counts); diff != "" {
			t.Errorf("the partition begins at offset 0: %t (-want +got):\n%s", whole, diff)
		}
	}
}

// TestI9RowsOfAnyTime: a row has the time at which its transaction began, and the server's clock can be set back. Where it is known
// which transactions are not published, it does not matter what time their rows have. Their records are looked for from that
// time on.
func TestI9RowsOfAnyTime(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at) values (gen_random_uuid(), 'order', 'published', 'Created', '{}', now())`)
	if err := other.QueryRow(t.Context(), "select pg_snapshot_xmax(pg_current_snapshot())::text").Scan(&opt.Since); err != nil {
		t.Fatal(err)
	}
	testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		select gen_random_uuid(), 'order', 'a', 'Created', '{}', now(), now() - ago from unnest(array[interval '1 day', '1 minute']) ago`)
	opt.To = time.Now()
	opt.From = opt.To.Add(-time.Hour)
	var from []time.Time
	opt.Kafka = scanned{&from}
	if diff := cmp.Diff(map[verify.Kind]int64{verify.Missing: 2}, compare(t, opt).Counts); diff != "" {
		t.Error(diff)
	}
	if len(from) == 0 || from[0].After(opt.To.Add(-23*time.Hour)) {
		t.Errorf("the topics were read from %v on", from)
	}
}

// scanned is a Kafka without topics that notes from when on they are read.
type scanned struct{ from *[]time.Time }

func (s scanned) Scan(_ context.Context, opt dedup.ScanOptions, _ func([]dedup.Record) error) (map[dedup.Partition]*dedup.Span, error) {
	*s.from = append(*s.from, opt.From)
	return nil, nil
}

func (scanned) ScanAt(context.Context, dedup.Partition, int64) ([]dedup.Record, error) {
	return nil, nil
}

func (scanned) DescribeTopics(context.Context, []string) (map[string]dedup.TopicInfo, error) {
	return nil, nil
}

// crowded is a Kafka whose topic has records with these ids, and nothing else in them.
type crowded struct {
	empty
	ids []string
}

func (c crowded) Scan(_ context.Context, _ dedup.ScanOptions, each func([]dedup.Record) error) (map[dedup.Partition]*dedup.Span, error) {
	var list []dedup.Record
	for i, id := range c.ids {
		list = append(list, dedup.Record{Topic: "order", Record: codec.Record{Headers: []codec.Header{{Name: "id", Value: []byte(id)}}, Time: time.Now(), Offset: int64(i)}})
	}
	return map[dedup.Partition]*dedup.Span{{Topic: "order"}: {Whole: true, Count: 1}}, each(list)
}

// TestSharedAndDeleted: cleanup has deleted a row of this hour, and others have written records of this hour to its topic. Their
// records are no finding. It is one if there are fewer records than deleted rows.
func TestSharedAndDeleted(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	opt.Shared, opt.Topics = true, func(string) bool { return true }
	own, foreign := uuid.Must(uuid.NewV7()).String(), uuid.Must(uuid.NewV7()).String()
	line := checkpoint.Cleaned{Slice: retention.SliceOf([]byte(own)), Events: 1, Sum: int64(retention.Hash([]byte(own))), Xor: int64(retention.Hash([]byte(own))), Oldest: time.Now(), Newest: time.Now()}
	must.OK(t, checkpoint.SaveCleaned(t.Context(), other, "public.outbox_events", []*checkpoint.Cleaned{&line}))
	for _, tc := range []struct {
		ids  []string
		want map[verify.Kind]int64
	}{{[]string{own}, nil}, {[]string{own, foreign}, map[verify.Kind]int64{verify.Unproven: 1}}, {nil, map[verify.Kind]int64{verify.Unbalanced: 1}}} {
		opt.Kafka = crowded{ids: tc.ids}
		report := compare(t, opt)
		if diff := cmp.Diff(tc.want, report.Counts); diff != "" {
			t.Errorf("%d records (-want +got):\n%s", len(tc.ids), diff)
		}
		if tc.want[verify.Unproven] > 0 && report.Findings[0].Why != verify.WhyShared {
			t.Errorf("%+v", report.Findings)
		}
	}
}

// TestDiscardedAndDeleted: an event that an operator has discarded is in no topic. That is so also when cleanup has deleted
// its row.
func TestDiscardedAndDeleted(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	testkit.ExecOn(t, other, `insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time, resolved_by)
		select $1, 'discarded', '0/0', n, gen_random_uuid(), '', null, n::text, 'public.outbox_events', 'order', 0, false, '[]', now(), 'ada' from generate_series(1, 2) n`, opt.Slot)
	for i, want := range []map[verify.Kind]int64{nil, {verify.Unbalanced: 1}} {
		line := checkpoint.Cleaned{Oldest: time.Now(), Newest: time.Now()}
		for _, id := range []string{"1", "2", "3"}[:2+i] { // no operator has discarded the last one
			hash := int64(retention.Hash([]byte(id)))
			line.Events, line.Sum, line.Xor = line.Events+1, line.Sum+hash, line.Xor^hash
		}
		must.OK(t, checkpoint.SaveCleaned(t.Context(), other, "public.outbox_events", []*checkpoint.Cleaned{&line}))
		if diff := cmp.Diff(want, compare(t, opt).Counts); diff != "" {
			t.Errorf("%d rows deleted (-want +got):\n%s", line.Events, diff)
		}
	}
}

// TestOrderThatIsNotCompared: the report names tables that share a topic, and counts events of which nothing tells the order.
func TestOrderThatIsNotCompared(t *testing.T) {
	t.Parallel()
	opt, own := oneEvent(t)
	opt.Kafka = holding{records: []sink.Record{own}}
	writer := testkit.Connect(t, opt.Conn.Config().ConnString())
	testkit.ExecOn(t, writer, `create table archive as select * from outbox_events limit 0`) // it has no sequence
	testkit.ExecOn(t, writer, `alter table archive alter created_at set default now()`)
	archive, err := catalog.FindTable(t.Context(), writer, catalog.Table{Schema: "public", Name: "archive"})
	must.OK(t, err)
	opt.Were, opt.Tables, opt.Whole = map[uint32]catalog.Table{archive.OID: opt.Tables[0].Table}, append(opt.Tables, archive), true
	if report := compare(t, opt); report.Apart != nil || report.Orderless != 0 {
		t.Errorf("with events of one table: %+v", report)
	}
	id := uuid.NewString()
	testkit.ExecOn(t, writer, `insert into archive (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at) values ($1, 'order', 'a', 'Created', '{}', now())`, id)
	opt.Kafka = holding{records: []sink.Record{own, record(id, "a", "{}")}}
	report := compare(t, opt)
	if diff := cmp.Diff([]string{"public.outbox_events", "public.archive"}, report.Apart); diff != "" || report.Orderless != 1 || report.Wrong() {
		t.Errorf("%+v (-want +got):\n%s", report, diff)
	}
}

// TestQuarantinedAndDeleted: cleanup has deleted the row of a discarded event. An operator takes the discard back, and Kafka refuses the event again.
// The report names the event, and counts it once, whether the ledger has its row or another program has deleted it.
func TestQuarantinedAndDeleted(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	testkit.ExecOn(t, other, `insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
		select $1, state, '0/0', n, gen_random_uuid(), '', null, n::text, 'public.outbox_events', 'order', 0, false, '[]', now() from unnest(array['discarded', 'refused']) with ordinality s (state, n)`, opt.Slot)
	want := []verify.Settled{{What: "discarded", Events: 1}, {What: "quarantined", Events: 1}}
	line := checkpoint.Cleaned{Oldest: time.Now(), Newest: time.Now()}
	for _, id := range []string{"1", "2"} { // at first the ledger does not count the row of the refused one
		hash := int64(retention.Hash([]byte(id)))
		line.Events, line.Sum, line.Xor = line.Events+1, line.Sum+hash, line.Xor^hash
		must.OK(t, checkpoint.SaveCleaned(t.Context(), other, "public.outbox_events", []*checkpoint.Cleaned{&line}))
		report := compare(t, opt)
		if diff := cmp.Diff(want, report.Settled); diff != "" || report.Wrong() || report.Events != 2 {
			t.Errorf("%d rows deleted: %d events, %v (-want +got):\n%s", line.Events, report.Events, report.Counts, diff)
		}
	}
}

// registryUser notes the context that cancels its requests to a schema registry.
type registryUser struct {
	route.Translator
	bound context.Context
}

func (*registryUser) SchemaIDs() route.SchemaIDs { return route.SchemaIDs{} }

func (*registryUser) LacksSchema() bool { return false }

func (u *registryUser) BindRegistry(ctx context.Context, _ func(error) func()) func() {
	u.bound = ctx
	return func() {}
}

// TestCancelsRegistry: a relay compares after a kill, and its shutdown waits for the comparison.
func TestCancelsRegistry(t *testing.T) {
	t.Parallel()
	opt, _ := outbox(t)
	user := &registryUser{Translator: opt.Translator}
	opt.Translator = user
	_, err := verify.Run(t.Context(), opt)
	must.OK(t, err)
	if user.bound != t.Context() {
		t.Error("the context does not cancel requests to a schema registry")
	}
}
