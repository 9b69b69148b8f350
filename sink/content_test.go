package sink

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/testkit/must"
)

// event is a record that says something of its own.
func event(id, key, value string, tx int) *Record {
	return &Record{
		Topic: "t", Partition: ByKey, Key: []byte(key), Value: []byte(value), Headers: []Header{{Name: "id", Value: []byte(id)}},
		Time: time.UnixMilli(1_700_000_000_000), Tag: Tag{Tx: uint32(tx), Commit: uint64(tx)},
	}
}

func (r *rig) submit(t *testing.T, records ...*Record) {
	t.Helper()
	for _, record := range records {
		must.OK(t, r.Submit(r.ctx, record))
		r.sent++
	}
}

// ran is a sink that has delivered records and ended. It returns its producer.
func ran(t *testing.T, c *kfake.Cluster, records ...*Record) Producer {
	t.Helper()
	r := newRig(t, c, nil).start(t)
	r.submit(t, records...)
	r.until(t, "everything acked", func() bool { return r.ackedTotal() == len(records) })
	must.OK(t, r.stop())
	return Producer{ID: r.session.current.id, Epoch: r.session.current.epoch}
}

// again submits records to a sink that has recovered, and returns what it sent.
func again(t *testing.T, c *kfake.Cluster, plan Recovery, records ...*Record) (sent []string) {
	t.Helper()
	before := len(slices.Concat(readTopic(t, c, "t")...))
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	plan.TransactionalID = "walpost-test"
	plan.Offsets = map[Partition]int64{{Topic: "t"}: 0}
	must.OK(t, r.Recover(r.ctx, plan))
	r.submit(t, records...)
	r.until(t, "everything acked", func() bool { return r.ackedTotal() == len(records) })
	for _, record := range slices.Concat(readTopic(t, c, "t")...)[before:] {
		sent = append(sent, string(record.Headers[0].Value)+"="+string(record.Value))
	}
	return sent
}

func want(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("sent %q, want %q", got, want)
	}
}

// TestI11OnlyOurOwnRecordsCount: another database publishes to the same topic, and
// counts its events from 1 too.
func TestI11OnlyOurOwnRecordsCount(t *testing.T) { virtual(t, testI11OnlyOurOwnRecordsCount) }
func testI11OnlyOurOwnRecordsCount(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	ours := ran(t, c, event("1", "a", "ours", 1))
	stranger := ran(t, c, event("2", "a", "the same", 1), event("3", "a", "theirs", 1))
	if ours == stranger {
		t.Fatal("two sinks with the same producer: the test tests nothing")
	}
	records := []*Record{event("1", "a", "ours", 1), event("2", "a", "the same", 2), event("3", "a", "ours", 3)}
	want(t, again(t, c, Recovery{Producers: []Producer{ours}}, records...), "2=the same", "3=ours")
}

// TestI11ContentDecidesWhereTheWriterIsNotKnown: a checkpoint without producers, or
// another tool, left no producers.
func TestI11ContentDecidesWhereTheWriterIsNotKnown(t *testing.T) {
	t.Parallel()
	for name, plan := range map[string]Recovery{
		"older checkpoint": {},
		"another tool":     {Producers: []Producer{{ID: 12345}}, Inherited: map[Partition]bool{{Topic: "t"}: true}},
	} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			there := event("1", "a", "v", 1)
			ran(t, c, there, event("2", "b", "v", 1), event("3", "c", "v", 1), event("4", "d", "v", 1), event("5", "e", "v", 1))
			header := event("5", "e", "v", 5)
			header.Headers = append(header.Headers, Header{Name: "type"})
			null := event("4", "d", "", 4)
			null.Value = nil
			records := []*Record{there, event("2", "b", "w", 2), event("3", "x", "v", 3), null, header}
			want(t, again(t, c, plan, records...), "2=w", "3=v", "4=", "5=v")
		})
	}
}

// TestI11EveryCopyStandsForOneRecord: of three equal records one is there.
func TestI11EveryCopyStandsForOneRecord(t *testing.T) { virtual(t, testI11EveryCopyStandsForOneRecord) }
func testI11EveryCopyStandsForOneRecord(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	one, two := event("1", "a", "v", 1), event("2", "b", "v", 1)
	ran(t, c, one, two, two) // another tool: after an own repeat, all events of the key are sent
	want(t, again(t, c, Recovery{}, one, one, one, two, two, two), "1=v", "1=v", "2=v")
}

// TestRunHeadersAreNoContent: in Debezium's form each run writes headers of its own.
func TestRunHeadersAreNoContent(t *testing.T) { virtual(t, testRunHeadersAreNoContent) }
func testRunHeadersAreNoContent(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	of := func(run string) *Record {
		r := event("1", "a", "v", 1)
		r.Headers = append(r.Headers, Header{Name: "__debezium.context.runId", Value: []byte(run)})
		return r
	}
	ours := ran(t, c, of("1"))
	want(t, again(t, c, Recovery{Producers: []Producer{ours}}, of("2")))
}

// TestTraceHeadersOfAnotherTool: Debezium sends no trace context, or a span of its own.
func TestTraceHeadersOfAnotherTool(t *testing.T) { virtual(t, testTraceHeadersOfAnotherTool) }
func testTraceHeadersOfAnotherTool(t *testing.T) {
	traced := func(id, span string) *Record {
		r := event(id, id, "v", 1)
		if span != "" {
			r.Headers = append(r.Headers, Header{Name: "traceparent", Value: []byte(span)}, Header{Name: "tracestate", Value: []byte(span)})
		}
		if span == "theirs" {
			r.Headers = append(r.Headers, Header{Name: "baggage", Value: []byte("tenant=shop")})
		}
		return r
	}
	if Digest(traced("1", "a")) == Digest(traced("1", "")) {
		t.Error("stored digests must include the trace headers")
	}
	for ignore, sent := range map[bool][]string{true: {"5=v"}, false: {"1=v", "2=v", "3=v", "5=v"}} {
		c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
		ran(t, c, traced("1", ""), traced("2", "theirs"), traced("3", "theirs"), traced("4", "same"))
		own := ran(t, c, traced("6", "ours"))
		plan := Recovery{IgnoreTraces: ignore, Producers: []Producer{own}, Inherited: map[Partition]bool{{Topic: "t"}: true}}
		records := []*Record{traced("1", "ours"), traced("2", "ours"), traced("3", ""), traced("4", "same"), traced("5", "ours"), traced("6", "ours")}
		want(t, again(t, c, plan, records...), sent...)
	}
}

// TestNewestValueStaysLast: of a key's records some are not there any more, as after
// compaction. When these are sent again, all later ones are.
func TestNewestValueStaysLast(t *testing.T) { virtual(t, testNewestValueStaysLast) }
func testNewestValueStaysLast(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	ours := ran(t, c, event("1", "a", "v1", 1), event("3", "a", "v3", 1), event("4", "b", "v4", 1))
	records := []*Record{
		event("1", "a", "v1", 1), event("2", "a", "v2", 2), event("3", "a", "v3", 3), event("4", "b", "v4", 4), event("5", "b", "v5", 5),
	}
	want(t, again(t, c, Recovery{Producers: []Producer{ours}}, records...), "2=v2", "3=v3", "5=v5")
}

// TestManyKeysSentAgain: when the keys are too many to remember, everything is sent.
func TestManyKeysSentAgain(t *testing.T) { virtual(t, testManyKeysSentAgain) }
func testManyKeysSentAgain(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	last := event("last", "k0", "v", 9)
	ours := ran(t, c, last)
	var records []*Record
	var all []string
	for n := range 6 {
		records = append(records, event(strconv.Itoa(n), "k"+strconv.Itoa(n+1), "v", n))
		all = append(all, strconv.Itoa(n)+"=v")
	}
	plan := Recovery{Producers: []Producer{ours}, MaxIDs: 4 * 7}
	want(t, again(t, c, plan, append(records, last)...), all...)
	plan.MaxIDs = 4 * 5
	want(t, again(t, c, plan, append(records, last)...), append(all, "last=v")...)
}

// TestQuarantinedRowComesAgain: an event was published from quarantine, and the database, which
// was restored, does not know it. When the tables are read, its row is found in Kafka, too.
func TestQuarantinedRowComesAgain(t *testing.T) { virtual(t, testQuarantinedRowComesAgain) }
func testQuarantinedRowComesAgain(t *testing.T) {
	for _, rows := range []bool{true, false} {
		c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
		e := event("1", "a", "x", 1)
		ran(t, c, e)
		r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
		must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Offsets: map[Partition]int64{{Topic: "t"}: 0}, Rows: rows}))
		if there := r.Delivered(e); !there || r.DeliveredDigest(Digest(e)) != rows {
			t.Errorf("rows %t: in Kafka %v", rows, there)
		}
		r.submit(t, e)
		r.until(t, "everything acked", func() bool { return r.ackedTotal() == 1 })
		if n := len(readTopic(t, c, "t")[0]); rows && n != 1 {
			t.Errorf("%d records, want the one that was there", n)
		}
	}
}

// TestOlderCopyIsAnotherRows: another tool has written a record before the row was committed that
// says the same. That was of another row, and this one is sent.
func TestOlderCopyIsAnotherRows(t *testing.T) {
	t.Parallel()
	built := time.Now().Add(-time.Minute).Truncate(time.Millisecond)
	for name, test := range map[string]struct {
		committed, chosen time.Time
		sent              bool
	}{
		"committed before":                     {committed: built},
		"committed later":                      {committed: built.Add(time.Millisecond), sent: true},
		"later, with the time of the row":      {committed: built.Add(time.Second), chosen: built},
		"later, with another time of the row":  {committed: built.Add(time.Second), chosen: built.Add(time.Millisecond), sent: true},
		"not known, as for a row of the table": {},
	} {
		for _, known := range []bool{true, false} { // whether the topic's partitions are, when it is submitted
			runVirtual(t, name, func(t *testing.T) {
				c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
				there := event("1", "a", "v", 1)
				there.Time = built
				ran(t, c, there)
				r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
				if known {
					r.LookAhead([]string{"t"})
					r.until(t, "partitions known", func() bool {
						r.Kafka.mu.Lock()
						defer r.Kafka.mu.Unlock()
						return r.topics["t"] != nil && len(r.topics["t"].lanes) > 0
					})
				}
				p := Partition{Topic: "t"}
				must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Offsets: map[Partition]int64{p: 0}, Inherited: map[Partition]bool{p: true}}))
				again := event("1", "a", "v", 2)
				again.Time, again.Committed = test.chosen, test.committed
				if test.chosen.IsZero() {
					again.Time = time.Now()
				}
				r.submit(t, again)
				r.until(t, "acked", func() bool { return r.ackedTotal() == 1 })
				if sent := len(readTopic(t, c, "t")[0]) == 2; sent != test.sent {
					t.Errorf("sent %v, want %v", sent, test.sent)
				}
			})
		}
	}
}
