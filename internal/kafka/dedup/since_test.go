package dedup

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestOffsetsSinceTheFuture: the application chooses the timestamps, and an old record has a later one than all others.
// The scan covers no more records than the limit, and these are the newest.
func TestOffsetsSinceTheFuture(t *testing.T) {
	t.Parallel()
	c, r := newCluster(t, 3)
	transport := &kafka.Transport{}
	defer transport.CloseIdleConnections()
	producer := &kafka.Client{Addr: kafka.TCP(c.ListenAddrs()...), Transport: transport}
	noon := time.Date(2024, 2, 3, 12, 0, 0, 0, time.UTC)
	for partition, hours := range []int{5, 1} {
		for hour := range hours {
			response, err := producer.Produce(t.Context(), &kafka.ProduceRequest{
				Topic: "a", Partition: partition, RequiredAcks: kafka.RequireAll,
				Records: kafka.NewRecordReader(kafka.Record{Value: kafka.NewBytes([]byte("x")), Time: noon.Add(time.Duration(hour) * time.Hour)}),
			})
			must.OK(t, err)
			must.OK(t, response.Error)
		}
	}
	got, err := r.Survey(r.StartupBudget()).offsetsSince(t.Context(), Since{Topics: func(string) bool { return true }, Time: noon, Records: 1}, 3)
	must.OK(t, err)
	if diff := cmp.Diff(map[Partition]int64{at("a", 0): 3, at("a", 1): 0, at("a", 2): 0}, got); diff != "" {
		t.Error(diff)
	}
}

// TestKeepNewest: what is left of the partitions is not more than the limit, and as
// much as fits.
func TestKeepNewest(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		limit      int64
		a, b, c, d int64 // the first offsets that are left
		cut        bool
	}{
		{1000, 100, 0, 5, 7, false},
		{111, 100, 0, 5, 7, false},
		{110, 100, 1, 5, 7, true},
		{30, 100, 81, 5, 7, true},
		{21, 100, 90, 5, 7, true}, // 10, 10, 1
		{6, 108, 98, 5, 7, true},
		{0, 110, 100, 6, 7, true},
	} {
		a, b, c, d := at("a", 0), at("b", 0), at("c", 0), at("d", 0)
		first := map[Partition]int64{a: 100, b: 0, c: 5, d: 7}
		cut := keepNewest(first, map[Partition]int64{a: 110, b: 100, c: 6, d: 7}, test.limit)
		want := map[Partition]int64{a: test.a, b: test.b, c: test.c, d: test.d}
		if cut != test.cut || !cmp.Equal(want, first) {
			t.Errorf("limit %d: %v, %v", test.limit, cut, cmp.Diff(want, first))
		}
	}
}
