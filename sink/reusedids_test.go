package sink

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI11ReusedID checks when a record with an event's content counts as its copy.
func TestI11ReusedID(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		reuse    Reuse
		recovery Recovery
		later    time.Duration // the event's row is that much newer than the record
		records  int
	}{
		"a unique id":                        {reuse: Reuse{0: UniqueIDs}, later: time.Second, records: 1},
		"a reused id":                        {reuse: Reuse{0: ReusedIDs}, records: 2},
		"an unknown table":                   {reuse: Reuse{1: UniqueIDs}, records: 2},
		"a reused id at exact offsets":       {reuse: Reuse{0: ReusedIDs}, recovery: Recovery{Exact: true}, records: 1},
		"a distinct id":                      {reuse: Reuse{0: DistinctIDs}, records: 1},
		"a record older than its commit":     {reuse: Reuse{0: DistinctIDs}, later: time.Second, records: 2},
		"a record older than its row":        {reuse: Reuse{0: DistinctIDs}, recovery: Recovery{Rows: true}, later: time.Second, records: 2},
		"a record older than an estimate":    {reuse: Reuse{0: DistinctIDs}, recovery: Recovery{EstimatedCommits: true}, later: time.Second, records: 1},
		"a record older than a reloaded row": {reuse: Reuse{0: ReloadedIDs}, later: time.Second, records: 1},
		"a record older than its random key": {reuse: Reuse{0: RandomKeyIDs}, later: time.Second, records: 2},
		"a slot that is ahead":               {reuse: Reuse{0: ReusedIDs}, recovery: Recovery{Exact: true, SlotAhead: true}, records: 1},
		"an older record behind that slot":   {reuse: Reuse{0: ReusedIDs}, recovery: Recovery{Exact: true, SlotAhead: true}, later: time.Second, records: 2},
		"an older record at exact offsets":   {reuse: Reuse{0: DistinctIDs}, recovery: Recovery{Exact: true}, later: time.Second, records: 1},
	} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			committed := time.Now()
			first := event("1", "a", "v", 1)
			first.Time = committed
			test.recovery.Producers = []Producer{ran(t, c, first)}

			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			test.recovery.TransactionalID = "walpost-test"
			test.recovery.Offsets = map[Partition]int64{{Topic: "t"}: 0}
			must.OK(t, r.Recover(r.ctx, test.recovery))
			r.ExpectReuse(test.reuse)
			second := event("1", "a", "v", 2)
			second.Time = committed.Add(test.later)
			second.Committed = second.Time
			r.submit(t, second)
			r.until(t, "acked", func() bool { return r.ackedTotal() == 1 })
			if got := len(readTopic(t, c, "t")[0]); got != test.records {
				t.Errorf("%d records, want %d", got, test.records)
			}
		})
	}
}

// TestI11SignsOfReuse resends an event whose record has its timestamp, after a predecessor has written some other records.
func TestI11SignsOfReuse(t *testing.T) {
	t.Parallel()
	const id = "0b5c1f0e-8a57-4c1d-9d5e-3f6f1c2a7b90"
	recurring := []string{"active", "paused", "active"}
	for name, test := range map[string]struct {
		kind   IDKind
		key    string
		others []string // the values of another aggregate's events, which all have one id
		exact  bool
		isCopy bool
	}{
		"no sign":                           {kind: DistinctIDs, key: "a", others: recurring[:2], isCopy: true},
		"recurring events":                  {kind: DistinctIDs, key: "a", others: recurring},
		"recurring events, a random key":    {kind: RandomKeyIDs, key: id, others: recurring},
		"recurring events, a reloaded row":  {kind: ReloadedIDs, key: "a", others: recurring},
		"recurring events, a unique id":     {kind: UniqueIDs, key: "a", others: recurring, isCopy: true},
		"recurring events at exact offsets": {kind: DistinctIDs, key: "a", others: recurring, exact: true, isCopy: true},
		"the key's value":                   {kind: DistinctIDs, key: id},
		"the key's value, a reloaded row":   {kind: ReloadedIDs, key: id},
		"the key's value at exact offsets":  {kind: DistinctIDs, key: id, exact: true, isCopy: true},
		"the key's value, a unique id":      {kind: UniqueIDs, key: id, isCopy: true},
		"the key's column":                  {kind: RandomKeyIDs, key: id, isCopy: true},
	} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			resent := event(id, test.key, "v", 1)
			resent.Time = time.Now()
			resent.Committed = resent.Time
			written := []*Record{resent}
			for _, value := range test.others {
				written = append(written, event("other", "b", value, 1))
			}
			predecessor := ran(t, c, written...)

			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			must.OK(t, r.Recover(r.ctx, Recovery{Offsets: map[Partition]int64{{Topic: "t"}: 0}, Producers: []Producer{predecessor}, Exact: test.exact}))
			reuse := r.ExpectReuse(Reuse{0: test.kind})
			distinct := test.isCopy && !test.exact // the quarantine cannot rely on exact offsets
			if found := r.HasDigest(Digest(resent)); found != distinct || reuse.Affects(resent) == distinct {
				t.Errorf("found by its digest: %t; its id counts as reused: %t", found, reuse.Affects(resent))
			}
			r.submit(t, resent)
			r.until(t, "acked", func() bool { return r.ackedTotal() == 1 })
			if isCopy := len(readTopic(t, c, "t")[0]) == len(written); isCopy != test.isCopy {
				t.Errorf("counts as a copy: %t", isCopy)
			}
		})
	}
}

func TestKeyHasID(t *testing.T) {
	t.Parallel()
	const uuid = "0b5c1f0e-8a57-4c1d-9d5e-3f6f1c2a7b90"
	for _, test := range []struct {
		id, key string
		want    bool
	}{
		{"7", "7", true},
		{"7", `"7"`, true},
		{`"7"`, "7", true},
		{"7", `{"schema":{"type":"int64","optional":false},"payload":7}`, true},
		{uuid, `{"schema":{"type":"string","optional":false},"payload":"` + uuid + `"}`, true},
		{uuid, "\x00\x00\x00\x00\x01H" + uuid, true},
		{"7", "17", false},
		{"7", "order-7", false},
		{"90", uuid, false},
		{uuid, "", false},
		{"", "", false},
		{"{" + uuid + "}", "{" + uuid + "}", true},
	} {
		if got := event(test.id, test.key, "v", 1).content().KeyHasID(); got != test.want {
			t.Errorf("id %s, key %q: %t", test.id, test.key, got)
		}
	}
}
