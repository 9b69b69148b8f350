package verify_test

import (
	"context"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// inKafka returns a record as a scan finds it at an offset of its key's partition.
func inKafka(r sink.Record, offset int64) dedup.Record {
	return dedup.Record{
		Record: codec.Record{Offset: offset, Time: r.Time, Key: r.Key, Value: r.Value, Headers: r.Headers},
		Topic:  r.Topic, Partition: r.Partition, Home: true,
	}
}

// holding is a Kafka with these records. Their offsets are their places in the list.
type holding struct {
	empty
	records []sink.Record
}

func (h holding) Scan(_ context.Context, opt dedup.ScanOptions, each func([]dedup.Record) error) (map[dedup.Partition]*dedup.Span, error) {
	for i, rec := range h.records {
		if !opt.From.IsZero() && rec.Time.Before(opt.From) || !opt.To.IsZero() && !rec.Time.Before(opt.To) {
			continue
		}
		if err := each([]dedup.Record{inKafka(rec, int64(i))}); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (h holding) ScanAt(_ context.Context, _ dedup.Partition, offset int64) ([]dedup.Record, error) {
	return []dedup.Record{inKafka(h.records[offset], offset)}, nil
}

// oneEvent is an outbox with one row, and the record that the relay makes of it.
func oneEvent(t *testing.T) (verify.Options, sink.Record) {
	t.Helper()
	opt, other := outbox(t)
	id := uuid.NewString()
	testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at) values ($1, 'order', 'a', 'Created', '{}', now())`, id)
	return opt, sink.Record{Topic: "order", Key: []byte("a"), Value: []byte("{}"), Headers: []sink.Header{{Name: "id", Value: []byte(id)}}, Time: time.Now()}
}

// TestReplayedCopies: a copy has to say what its row says. A right copy mends only the wrong ones before it.
func TestReplayedCopies(t *testing.T) {
	t.Parallel()
	opt, own := oneEvent(t)
	must.OK(t, (&checkpoint.Replay{Run: "run", Slot: opt.Slot, Selection: []byte("{}")}).Save(t.Context(), opt.Conn))
	again := func(topic string, partition int32, key, value string, minute time.Duration) sink.Record {
		return sink.Record{
			Topic: topic, Partition: partition, Key: []byte(key), Value: []byte(value), Time: own.Time.Add(minute * time.Minute),
			Headers: []sink.Header{own.Headers[0], {Name: dedup.ReplayHeader, Value: []byte("run")}},
		}
	}
	right, otherKey, otherValue := again("order", 0, "a", "{}", 2), again("order", 1, "b", "{}", 3), again("order", 0, "a", "[]", 2)
	for name, tc := range map[string]struct {
		records []sink.Record
		want    map[verify.Kind]int64
	}{
		"right":                    {[]sink.Record{own, right}, nil},
		"to another topic":         {[]sink.Record{own, again("rebuild", 0, "a", "{}", 1)}, nil},
		"key":                      {[]sink.Record{own, otherKey}, map[verify.Kind]int64{verify.WrongKey: 1}},
		"payload":                  {[]sink.Record{own, otherValue}, map[verify.Kind]int64{verify.Changed: 1}},
		"key behind a right one":   {[]sink.Record{own, right, otherKey}, map[verify.Kind]int64{verify.WrongKey: 1}},
		"payload behind right one": {[]sink.Record{right, otherValue}, map[verify.Kind]int64{verify.Changed: 1}},
		"key mended":               {[]sink.Record{own, otherKey, again("order", 0, "a", "{}", 4)}, nil},
		"payload mended":           {[]sink.Record{own, otherValue, right}, nil},
	} {
		opt.Kafka = holding{records: tc.records}
		report := compare(t, opt)
		if diff := cmp.Diff(tc.want, report.Counts); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		} else if tc.want != nil && (report.Findings[0].Offset != int64(len(tc.records)-1) || len(report.Replay) != 1) {
			t.Errorf("%s: %+v", name, report)
		}
	}
}

// TestForgedRecords: another producer writes to the topic. Neither a gap that was filled nor the header of a replay hides that.
func TestForgedRecords(t *testing.T) {
	t.Parallel()
	base, own := oneEvent(t)
	must.OK(t, (&checkpoint.Replay{Run: "saved", Slot: base.Slot, Selection: []byte("{}")}).Save(t.Context(), base.Conn))
	must.OK(t, (&checkpoint.Operation{Run: "logged", Slot: base.Slot, Command: "walpost replay"}).Log(t.Context(), base.Conn, ""))
	testkit.ExecOn(t, base.Conn, `insert into walpost.gap (slot, from_lsn, reason, description, noted_at, closed_at, backfill_events)
		values ($1, '0/0', '', '', now() + interval '1 hour', now() + interval '2 hours', 1)`, base.Slot)
	testkit.ExecOn(t, base.Conn, `insert into walpost.kafka_only (slot, topic, partition, log_offset, events, event_id, key, record_time, uncertain)
		values ($1, 'order', 7, 0, 1, $2, 'a', now(), false)`, base.Slot, string(own.Headers[0].Value))
	base.Topics = func(string) bool { return true }
	base.InTables = func(context.Context, []string) (map[string]bool, error) {
		return map[string]bool{string(own.Headers[0].Value): true, "old": true}, nil
	}
	of := func(run string, rec sink.Record) sink.Record {
		rec.Headers = []sink.Header{rec.Headers[0], {Name: dedup.ReplayHeader, Value: []byte(run)}}
		return rec
	}
	with := func(id string, rec sink.Record) sink.Record {
		rec.Headers = []sink.Header{{Name: "id", Value: []byte(id)}}
		return rec
	}
	filled, value, key, topic := own, own, own, own
	filled.Time, value.Value, key.Key, topic.Topic = own.Time.Add(90*time.Minute), []byte("[]"), []byte("b"), "user"
	lost := value
	lost.Partition = 7
	type records = []sink.Record
	type counts = map[verify.Kind]int64
	for name, tc := range map[string]struct {
		records records
		want    counts
		mended  int64
		shared  bool
	}{
		"gap":                   {records: records{own, filled}},
		"payload, gap":          {records: records{value, filled}, want: counts{verify.Changed: 1}},
		"key, gap":              {records: records{key, filled}, want: counts{verify.WrongKey: 1}},
		"topic, gap":            {records: records{topic, filled}, want: counts{verify.WrongTopic: 1}},
		"gap, payload":          {records: records{filled, value}, want: counts{verify.Changed: 1}},
		"wrong replay, gap":     {records: records{of("saved", value), filled}, want: counts{verify.Changed: 1}},
		"no row, gap":           {records: records{own, with("old", value), with("old", filled)}, want: counts{verify.Doubled: 1}},
		"lost by the database":  {records: records{lost, own, filled}},
		"payload, gap, replay":  {records: records{value, filled, of("saved", own)}, mended: 1},
		"payload, replay":       {records: records{value, of("logged", own)}, mended: 1},
		"right, wrong, replay":  {records: records{own, value, key, of("logged", own)}, mended: 2},
		"twice, wrong, replay":  {records: records{own, own, value, of("logged", own)}, want: counts{verify.Doubled: 1}, mended: 1},
		"payload, trusted":      {records: records{value, of("restored", own)}, mended: 1},
		"replay, payload":       {records: records{of("saved", own), value}, want: counts{verify.Changed: 1}},
		"invented":              {records: records{own, of("x", own)}, want: counts{verify.UnknownReplay: 1}},
		"invented, shared":      {records: records{own, of("", own), of("x", with("old", own)), of("x", with("theirs", own))}, want: counts{verify.UnknownReplay: 2}, shared: true},
		"invented alone":        {records: records{of("x", own)}, want: counts{verify.Missing: 1, verify.UnknownReplay: 1}},
		"invented, no row":      {records: records{own, of("x", with("new", own))}, want: counts{verify.UnknownReplay: 1}},
		"payload, invented":     {records: records{value, of("x", own)}, want: counts{verify.Changed: 1, verify.UnknownReplay: 1}},
		"invented wrong, right": {records: records{own, of("x", value), of("x", own)}, want: counts{verify.Changed: 1, verify.UnknownReplay: 2}},
	} {
		opt := base
		opt.Kafka, opt.Shared, opt.Trusted = holding{records: tc.records}, tc.shared, []string{"restored"}
		report := compare(t, opt)
		if diff := cmp.Diff(tc.want, report.Counts); diff != "" || report.Mended != tc.mended {
			t.Errorf("%s: %d mended (-want +got):\n%s", name, report.Mended, diff)
		} else if tc.want[verify.Changed]+tc.want[verify.WrongKey]+tc.want[verify.WrongTopic] > 0 && len(report.Replay) != 1 {
			t.Errorf("%s: no replay mends it: %+v", name, report)
		}
	}
}

// TestRecordsWithoutAnID: they are findings where only events may be. Elsewhere they are counted.
func TestRecordsWithoutAnID(t *testing.T) {
	t.Parallel()
	base, own := oneEvent(t)
	base.From, base.Margin, base.Limit = own.Time.Add(-time.Hour), time.Hour, 1
	for name, tc := range map[string]struct {
		change           func(*verify.Options, *sink.Record)
		unknown, counted int64
	}{
		"foreign":       {func(*verify.Options, *sink.Record) {}, 2, 0},
		"another time":  {func(o *verify.Options, r *sink.Record) { r.Time = o.From.Add(-time.Minute) }, 0, 0},
		"shared":        {func(o *verify.Options, _ *sink.Record) { o.Shared = true }, 0, 2},
		"connector":     {func(o *verify.Options, _ *sink.Record) { o.Beside = true }, 0, 2},
		"tombstone":     {func(_ *verify.Options, r *sink.Record) { r.Value = nil }, 0, 2},
		"another topic": {func(_ *verify.Options, r *sink.Record) { r.Topic = "heartbeat" }, 0, 2},
	} {
		opt, rec := base, sink.Record{Topic: "order", Key: []byte("1"), Value: []byte("foreign"), Time: own.Time}
		tc.change(&opt, &rec)
		opt.Kafka = holding{records: []sink.Record{own, rec, rec}}
		report := compare(t, opt)
		if report.Counts[verify.Unknown] != tc.unknown || report.Wrong() != (tc.unknown > 0) || report.Other["records without an id"] != tc.counted {
			t.Errorf("%s: %+v", name, report)
		} else if f := report.Findings; tc.unknown > 0 && (len(f) != 1 || f[0].Topic != "order" || f[0].Offset != 1 || f[0].Key != "1") {
			t.Errorf("%s: %+v", name, f)
		}
	}
}

// TestReplacedAndDeleted: the decision of an operator is still named when cleanup has deleted the row of its event.
func TestReplacedAndDeleted(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	id := uuid.Must(uuid.NewV7()).String()
	testkit.ExecOn(t, other, `insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time, resolved_by, resolved_because)
		values ($1, 'published', '0/0', 1, gen_random_uuid(), '', null, $2, 'public.outbox_events', 'order', 0, false, '[]', now(), 'ada', 'cut')`, opt.Slot, id)
	hash := int64(retention.Hash([]byte(id)))
	line := checkpoint.Cleaned{Slice: retention.SliceOf([]byte(id)), Events: 1, Sum: hash, Xor: hash, Oldest: time.Now(), Newest: time.Now()}
	must.OK(t, checkpoint.SaveCleaned(t.Context(), other, "public.outbox_events", []*checkpoint.Cleaned{&line}))
	opt.Kafka = crowded{ids: []string{id}}
	report := compare(t, opt)
	if diff := cmp.Diff([]verify.Settled{{What: "decided", By: "ada", Reason: "cut", Events: 1}}, report.Settled); diff != "" || report.Wrong() {
		t.Errorf("%v (-want +got):\n%s", report.Counts, diff)
	}
	opt.To = time.Now().Add(-3 * time.Hour)
	if report := compare(t, opt); len(report.Settled) > 0 {
		t.Errorf("in another window: %+v", report.Settled)
	}
}

// TestKafkaOnlyAndDeleted: the record of an event that the database has lost is none of a row that cleanup has deleted.
func TestKafkaOnlyAndDeleted(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	opt.Topics = func(string) bool { return true }
	var records []sink.Record
	deleted, lost := uuid.NewString(), uuid.NewString()
	for _, id := range []string{deleted, lost} {
		records = append(records, sink.Record{Topic: "order", Key: []byte("a"), Value: []byte("{}"), Headers: []sink.Header{{Name: "id", Value: []byte(id)}}, Time: time.Now()})
	}
	opt.Kafka = holding{records: records}
	hash := int64(retention.Hash([]byte(deleted)))
	must.OK(t, checkpoint.SaveCleaned(t.Context(), other, "public.outbox_events", []*checkpoint.Cleaned{{Events: 1, Sum: hash, Xor: hash, Oldest: time.Now(), Newest: time.Now()}}))
	if report := compare(t, opt); report.Counts[verify.Unbalanced] != 1 {
		t.Errorf("not known to be lost: %+v", report)
	}
	testkit.ExecOn(t, other, `insert into walpost.kafka_only (slot, topic, partition, log_offset, events, event_id, key, record_time, uncertain)
		values ($1, 'order', 0, 1, 1, $2, 'a', now(), false)`, opt.Slot, lost)
	report := compare(t, opt)
	if diff := cmp.Diff([]verify.Settled{{What: "kafka_only", Events: 1}}, report.Settled); diff != "" || report.Wrong() || report.Deleted != 1 {
		t.Errorf("%+v (-want +got):\n%s", report, diff)
	}
}
