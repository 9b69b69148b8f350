package admin

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// full is a snapshot with everything in it.
func full() health.Snapshot {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	return health.Snapshot{
		At: at, StartedAt: at, Instance: "i", State: health.Holding, Since: at, Reason: health.Poison, Detail: "detail", Hint: problem.Do("hint"),
		SlotName: "orders", SystemID: "7000", Timeline: 1, SlotStreaming: true, Received: 0x300, LowWater: 0x200, Confirmed: 0x100,
		LastServerMessage: at, LastEventCommit: at, OldestPending: at, Age: 1500 * time.Millisecond, AgeKnown: true, AgeExact: true,
		ClockSkew: time.Millisecond, SkewKnown: true, Pending: 2, EventsReceived: 7, EventsPublished: 5, PublishedSec: 2.5,
		Ignored: map[string]uint64{"not_insert": 1},
		Sink: sink.Status{
			InFlightRecords: 2, InFlightBytes: 8320, InFlightPartitions: 1, LimitBytes: 1 << 25, LastAck: at, Cluster: "k", LastContact: at, HoldCount: 1,
			Holds: []sink.Hold{{Topic: "t", Partition: 3, Class: sink.Poison, Reason: "MESSAGE_TOO_LARGE", Since: at, Attempts: 2,
				Err: &client.Error{Topic: "t", Partition: 3, Verdict: client.Verdict{Reason: "MESSAGE_TOO_LARGE", Hint: problem.Plain("make it smaller")}}}},
		},
		Poison: &health.PoisonedEvent{EventID: "e", Table: "public.outbox_events", CommitLSN: 0x180, Ordinal: 4, Topic: "t", Partition: 3, Reason: "too large", Since: at},
		Slot: &slot.Info{Exists: true, Active: true, ActivePID: ptr(int32(9)), HolderApplication: "walpost/orders/i", HolderAddress: "192.0.2.1", WALStatus: "reserved",
			CurrentLSN: 0x400, LagBytes: ptr(int64(768)), RetainedBytes: ptr(int64(1024)),
			RestartLSN: ptr(pglogrepl.LSN(0x80)), ConfirmedFlushLSN: ptr(pglogrepl.LSN(0x100)), SafeWALBytes: ptr(int64(1 << 30)), LimitBytes: ptr(int64(2 << 30)),
			OtherSlotsMax: ptr(int64(5)), RestartPinner: &slot.Pinner{PID: 12, Application: "psql", Age: time.Minute}},
		SlotAt: at, SlotTook: time.Millisecond, PublicationOK: ptr(true),
		Maintenance: &checkpoint.Maintenance{Since: at, Until: at, Reason: "broker upgrade", By: "anna@laptop"},
	}
}

func TestStatusJSONIsAContract(t *testing.T) {
	t.Parallel()
	for file, snapshot := range map[string]health.Snapshot{"testdata/status-full.json": full(), "testdata/status-empty.json": {SlotName: "orders"}} {
		_, body := ask(setup(t, snapshot, nil), "/status.json", here)
		var parsed any
		must.OK(t, json.Unmarshal([]byte(body), &parsed))
		pretty, err := json.MarshalIndent(parsed, "", "  ")
		must.OK(t, err)
		pretty = append(pretty, '\n')
		if *update {
			must.OK(t, os.WriteFile(file, pretty, 0o644))
		}
		want, err := os.ReadFile(file)
		must.OK(t, err)
		if string(pretty) != string(want) {
			t.Errorf("%s differs; -update if a field was added:\n%s", file, pretty)
		}
	}
}

// TestStatusEscapes: texts come from rows and servers. None may break the JSON,
// be markup, or move a terminal's cursor.
func TestStatusEscapes(t *testing.T) {
	t.Parallel()
	const nasty = "\x1b[2J</script>\"\\\u2028\xff"
	s := full()
	s.Detail, s.Poison.EventID, s.Poison.Reason, s.Poison.Table = nasty, nasty, nasty, nasty
	s.SlotErr, s.Sink.Holds[0].Err = errors.New(nasty), errors.New(nasty)
	_, body := ask(setup(t, s, nil), "/status.json", here)
	for _, bad := range []string{"\x1b", "<", ">", "\xff", "\u2028"} {
		if strings.Contains(body, bad) {
			t.Errorf("%q is in the answer: %s", bad, body)
		}
	}
	var got Status
	must.OK(t, json.Unmarshal([]byte(body), &got))
	if want := "\x1b[2J</script>\"\\\u2028\uFFFD"; got.Poison.EventID != want || *got.Detail != want || *got.PollError != want || *got.Holds[0].Detail != want {
		t.Errorf("got %+v", got)
	}
}

func TestStatusIsBounded(t *testing.T) {
	t.Parallel()
	huge := "x" + strings.Repeat("é", 1<<20)
	s := full()
	s.Detail, s.Hint, s.Poison.EventID, s.Poison.Reason, s.SlotErr = huge, problem.Plain(huge), huge, huge, errors.New(huge)
	for range sink.MaxHolds {
		s.Sink.Holds = append(s.Sink.Holds, sink.Hold{Topic: "t", Err: errors.New(huge)})
	}
	_, body := ask(setup(t, s, nil), "/status.json", here)
	var got Status
	must.OK(t, json.Unmarshal([]byte(body), &got))
	if id := got.Poison.EventID; len(id) > 2048+len("…") || !strings.HasSuffix(id, "é…") {
		t.Errorf("the event id has %d bytes and ends in %q", len(id), id[len(id)-8:])
	}
	if len(body) > 100_000 {
		t.Errorf("the answer has %d bytes", len(body))
	}
}

func TestHintOfAWrappedError(t *testing.T) {
	t.Parallel()
	s := full()
	s.Sink.Holds[0].Err = fmt.Errorf("send: %w", s.Sink.Holds[0].Err)
	if h := diagnose.StatusFrom(s, nil).Holds[0].Hint; h == nil || *h != "make it smaller" {
		t.Errorf("got %v", h)
	}
}

func TestPreparedTransactionHasNoPID(t *testing.T) {
	t.Parallel()
	s := full()
	s.Slot.RestartPinner = &slot.Pinner{Prepared: "gid", Age: time.Hour}
	p := diagnose.StatusFrom(s, nil).Slot.RestartPinner
	if p == nil || p.PID != nil || p.Prepared == nil || *p.Prepared != "gid" || p.AgeSeconds != 3600 {
		t.Errorf("got %+v", p)
	}
}
