package stored

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit/must"
)

func same[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

var tableEntries = map[string]Table{
	"16391 public.outbox_events":     {OID: 16391, Name: "public.outbox_events"},
	`4294967295 "7 up"."0 it's ""x"`: {OID: 4294967295, Name: `"7 up"."0 it's ""x"`},
	`100 public."00 a"`:              {OID: 100, Name: `public."00 a"`},
	`0 public."my outbox"`:           {Name: `public."my outbox"`, Replaced: true},
	`00 public."my outbox"`:          {Name: `public."my outbox"`, Dumped: true},
}

func TestTable(t *testing.T) {
	t.Parallel()
	for entry, want := range tableEntries {
		got, err := ParseTable(entry)
		must.OK(t, err)
		equal(t, entry, got, want)
		equal(t, "encoded", want.String(), entry)
		equal(t, "name of the entry", TableName(entry), want.Name)
		equal(t, "name of the name", TableName(want.Name), want.Name)
	}
	for _, entry := range []string{"", "public.outbox", "-1 public.outbox", "4294967296 public.outbox"} {
		if got, err := ParseTable(entry); err == nil {
			t.Errorf("%q: got %+v, want an error", entry, got)
		}
	}
}

func TestFindTable(t *testing.T) {
	t.Parallel()
	entries := []string{"public.bare", "120 public.a", "12 public.b"}
	got, found := FindTable(entries, 12)
	equal(t, "found", found, true)
	equal(t, "table", got, Table{OID: 12, Name: "public.b"})
	_, found = FindTable(entries, 1)
	equal(t, "a prefix of an OID", found, false)
}

func TestInVain(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		entries []string
		value   InVain
	}{
		{[]string{}, InVain{}},
		{[]string{"transaction coordinator", "leader"}, InVain{TransactionCoordinator: true, Leader: true}},
		{[]string{"group coordinator", "topic leader", "topic a.1"}, InVain{GroupCoordinator: true, DeletedTopics: []string{"leader", "a.1"}}},
	} {
		same(t, "encoded", c.value.Entries(), c.entries)
		same(t, "decoded", ParseInVain(append(c.entries, "of a newer release")), c.value)
	}
}

func TestProducer(t *testing.T) {
	t.Parallel()
	for entry, want := range map[string]struct {
		id    int64
		epoch int16
	}{"0/0": {}, "9223372036854775807/32767": {1<<63 - 1, 32767}} {
		id, epoch, err := ParseProducer(entry)
		must.OK(t, err)
		equal(t, "id", id, want.id)
		equal(t, "epoch", epoch, want.epoch)
		equal(t, "encoded", FormatProducer(want.id, want.epoch), entry)
	}
	if _, _, err := ParseProducer("7"); err == nil {
		t.Error("a producer without an epoch is accepted")
	}
}

func TestInFlight(t *testing.T) {
	t.Parallel()
	entries := WithInFlight([]string{"6/0", "7/2"}, 1024)
	equal(t, "encoded", [2]string(entries), [2]string{"6/0", "7/2/1024"})
	equal(t, "decoded", ParseInFlight(entries), 1024)
	equal(t, "without the suffix", ParseInFlight([]string{"7/2"}), 0)
	equal(t, "unknown producers", ParseInFlight(WithInFlight(nil, 1024)), 0)
	id, epoch, err := ParseProducer(entries[1])
	must.OK(t, err)
	equal(t, "producer", FormatProducer(id, epoch), "7/2")
}

const topicID TopicID = "j7sGsMTzyKC9KiR6yuXspA _viIBf1FRleIyj0UJGDOdA"

var topicIDByCluster = map[string]string{"j7sGsMTzyKC9KiR6yuXspA": "_viIBf1FRleIyj0UJGDOdA", "j7sGs": "", "": ""}

func TestTopicID(t *testing.T) {
	t.Parallel()
	for cluster, want := range topicIDByCluster {
		id, ok := topicID.In(cluster)
		equal(t, cluster, id, want)
		equal(t, cluster+" ok", ok, want != "")
	}
}

// statsPeriods has a period and an earlier one.
var statsPeriods = map[[2]StatsPeriod]bool{
	{"16387 00000001 1798666067.303862 never", "16387 00000001 1798666067.303862 never"}: true,
	{"16387 00000002 1798666067.303862 never", "16387 00000001 1798666067.303862 never"}: false,
	{"16387 00000001 1798666067.3 1798666070.5", "16387 00000001 1798666067.3"}:          true,
	{"16387 00000001 1798666067.31", "16387 00000001 1798666067.3"}:                      false,
	{"16387 00000001 1798666067.3", "16387 00000001 1798666067.3 1798666070.5"}:          false,
	{"16387 00000001 1798666067.3", ""}:                                                  false,
	{"", "16387 00000001 1798666067.3"}:                                                  false,
	{"", ""}:                                                                             false,
}

func TestStatsPeriod(t *testing.T) {
	t.Parallel()
	for p, want := range statsPeriods {
		equal(t, string(p[0]+" after "+p[1]), p[0].Continues(p[1]), want)
	}
}

type sourceParts struct {
	isCursor  bool
	cursor    string
	share, of int
}

var sources = map[Source]sourceParts{
	"orders_2of4":             {false, "orders_2of4", 1, 1},
	"orders_2of4.poll":        {true, "orders_2of4.poll", 1, 1},
	"orders_2of4.poll.1of4":   {true, "orders_2of4.poll", 1, 4},
	"orders_2of4.poll.2of4":   {true, "orders_2of4.poll", 2, 4},
	"orders_2of4.poll.10of16": {true, "orders_2of4.poll", 10, 16},
}

func TestSource(t *testing.T) {
	t.Parallel()
	for s, want := range sources {
		cursor, share, of := s.Share()
		equal(t, string(s), sourceParts{s.IsCursor(), cursor, share, of}, want)
		equal(t, "slot", s.Slot(), "orders_2of4")
		if of > 1 {
			equal(t, "encoded", ShareName(cursor, share, of), string(s))
		}
	}
}

func TestRewrittenPartition(t *testing.T) {
	t.Parallel()
	p := NewRewrittenPartition(16400, 16415, `public."day 1"`)
	equal(t, "encoded", p, `16400/16415 public."day 1"`)
	equal(t, "name", p.Name(), `public."day 1"`)
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %#v, want %#v", what, got, want)
	}
}
