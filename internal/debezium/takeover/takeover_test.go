package takeover

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/router"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/slot"
)

func TestCompare(t *testing.T) {
	t.Parallel()
	const at = pglogrepl.LSN(100)
	tests := map[string]struct {
		flushed, delivered pglogrepl.LSN
		had, keepAlives    bool
		state              State
		text               string
		finding            string
	}{
		"the same":      {100, 100, false, false, StateAgrees, "matches the slot's position", ""},
		"one behind it": {100, 140, false, false, StateAgrees, "matches the slot's position; later events that Debezium has published, up to at least 0/8C, are skipped if they are found in Kafka", ""},
		"not confirmed": {120, 140, false, false, StateAhead, "Debezium has published up to 0/8C and confirmed up to 0/64: events in between are skipped if they are found in Kafka", ""},
		// The stored commit is older, and what was passed on is newer.
		"between":          {80, 140, false, false, StateAhead, "Debezium has published up to 0/8C and confirmed up to 0/64: events in between are skipped if they are found in Kafka", ""},
		"passed on before": {80, 100, false, false, StateAhead, "Debezium has published up to 0/64 and confirmed up to 0/64: events in between are skipped if they are found in Kafka", ""},
		"walpost's turn":   {40, 60, true, false, StateBehind, "Debezium's position is 0/3C, but the slot is already at 0/64: walpost has used the slot since then", ""},
		"keep-alives":      {40, 60, false, true, StateBehind, "Debezium's position is 0/3C, but the slot is already at 0/64: Debezium confirms an idle database's keep-alives (lsn.flush.mode=connector_and_driver)", ""},
		"somebody else":    {40, 60, false, false, StateBehind, "Debezium's position is 0/3C, but the slot is already at 0/64: a client other than Debezium has confirmed the range in between", "Debezium's position is 0/3C, but the slot is already at 0/64: another client has consumed or advanced the slot, so events committed in between will not be streamed"},
	}
	for name, test := range tests {
		s := Stored{Flushed: test.flushed, Delivered: test.delivered}
		finding := ""
		lead := explainLead(&Options{Spec: specOf(3, 6), KeepAlives: test.keepAlives}, test.had)
		for _, f := range s.compare(&slot.Info{ConfirmedFlushLSN: new(at)}, lead) {
			finding += f.Text
		}
		if s.State != test.state || s.Text != test.text || finding != test.finding {
			t.Errorf("%s:\n got %s: %q, %q\nwant %s: %q, %q", name, s.State, s.Text, finding, test.state, test.text, test.finding)
		}
	}
}

func specOf(major, minor int) *connectorconfig.Spec {
	return &connectorconfig.Spec{Name: "orders", Router: router.Options{Release: [3]int{major, minor, 0}}}
}

func TestOldDebeziumConfirmsMoreThanItStores(t *testing.T) {
	t.Parallel()
	s := Stored{Flushed: 40, Delivered: 60}
	info := &slot.Info{ConfirmedFlushLSN: new(pglogrepl.LSN(100))}
	found := s.compare(info, explainLead(&Options{Spec: specOf(1, 9)}, false))
	if len(found) > 0 || s.State != StateBehind {
		t.Errorf("state %s, findings %v", s.State, found)
	}
}

func TestLocate(t *testing.T) {
	t.Parallel()
	set := func(pairs ...string) *connectorconfig.Report {
		r := &connectorconfig.Report{Entries: []connectorconfig.Entry{{Key: "offset.storage.topic", Value: "a-default"}}}
		for _, p := range pairs {
			key, value, _ := strings.Cut(p, "=")
			r.Entries = append(r.Entries, connectorconfig.Entry{Key: key, Value: value, Set: true})
		}
		return r
	}
	for _, test := range []struct {
		report *connectorconfig.Report
		want   Storage
	}{
		{set(), Storage{}},
		{set("offset.storage.topic=connect-offsets", "offset.storage.partitions=25"), Storage{Topic: "connect-offsets"}},
		{set("offset.storage.file.filename=/var/connect.offsets"), Storage{File: "/var/connect.offsets"}},
		{set("debezium.source.offset.storage.file.filename=a.dat", "debezium.source.offset.storage.file.filename=b.dat"), Storage{File: "b.dat"}},
		{
			set("debezium.source.offset.storage=org.apache.kafka.connect.storage.KafkaOffsetBackingStore", "debezium.source.offset.storage.topic=t", "debezium.source.offset.storage.file.filename=f"),
			Storage{Topic: "t"},
		},
		{
			set("debezium.source.offset.storage=org.apache.kafka.connect.storage.FileOffsetBackingStore", "debezium.source.offset.storage.topic=t", "debezium.source.offset.storage.file.filename=f"),
			Storage{File: "f"},
		},
		{
			set("debezium.source.offset.storage=io.debezium.storage.redis.offset.RedisOffsetBackingStore", "debezium.source.offset.storage.file.filename=f"),
			Storage{Other: "io.debezium.storage.redis.offset.RedisOffsetBackingStore"},
		},
	} {
		if got := Locate(test.report); got != test.want {
			t.Errorf("got %+v, want %+v", got, test.want)
		}
	}
	if KeepAlives(set("lsn.flush.mode=connector")) || !KeepAlives(set("debezium.source.lsn.flush.mode=CONNECTOR_AND_DRIVER")) {
		t.Error("lsn.flush.mode is misread")
	}
}

func TestReadStored(t *testing.T) {
	t.Parallel()
	values := map[string][]byte{
		`["outbox",{"server":"app"}]`:       []byte(`{"lsn_proc":300,"lsn_commit":200,"lsn":300}`),
		`["kafka",{"server":"app"}]`:        []byte(`{"lsn":5}`),
		`["gone",{"server":"app"}]`:         nil,
		`["one",{"server":"two"}]`:          nil,
		`["other",{"server":"two"}]`:        []byte(`{"lsn":7}`),
		`["mysql",{"server":"mysql"}]`:      []byte(`{"pos":7}`),
		`["snapping",{"server":"snap"}]`:    []byte(`{"lsn":7,"snapshot":"INITIAL"}`),
		`["outbox",{"database":"nothing"}]`: []byte(`{"lsn":5}`),
	}
	tests := map[string]struct {
		name, server string
		isServer     bool
		storage      Storage
		err          error
		want         Stored
	}{
		"by name":         {"outbox", "app", false, Storage{Topic: "o"}, nil, Stored{Place: "topic o", Connector: "outbox", State: StateUnknown, Flushed: 200, Delivered: 300}},
		"Debezium Server": {"", "app", true, Storage{Topic: "o"}, nil, Stored{Place: "topic o", Connector: "kafka", State: StateUnknown, Delivered: 5}},
		"deleted":         {"gone", "app", false, Storage{Topic: "o"}, nil, Stored{Place: "topic o", Connector: "gone", State: StateNone, Text: "the stored offset was deleted"}},
		"nothing":         {"new", "app", false, Storage{Topic: "o"}, nil, Stored{Place: "topic o", Connector: "new", State: StateNone, Text: `no offset is stored for connector "new" with topic.prefix "app"`}},
		"the one of two":  {"", "two", false, Storage{Topic: "o"}, nil, Stored{Place: "topic o", Connector: "other", State: StateUnknown, Delivered: 7}},
		"in a snapshot":   {"", "snap", false, Storage{Topic: "o"}, nil, Stored{Place: "topic o", Connector: "snapping", State: StateUnknown, Delivered: 7, Snapshot: true}},
		"another one's":   {"mysql", "mysql", false, Storage{Topic: "o"}, nil, Stored{Place: "topic o", Connector: "mysql", State: StateUnknown, Text: `the offset of connector "mysql" cannot be read: it has no LSN`}},
		"no Kafka":        {"outbox", "app", false, Storage{Topic: "o"}, errors.New("no brokers are named"), Stored{Place: "topic o", Connector: "outbox", State: StateUnknown, Text: "no brokers are named"}},
		"no file":         {"outbox", "app", false, Storage{File: "f"}, nil, Stored{Place: "file f", Connector: "outbox", State: StateUnknown, Text: "open f: file does not exist"}},
		"Redis":           {"outbox", "app", false, Storage{Other: "R"}, nil, Stored{Place: "R", Connector: "outbox", State: StateUnknown, Text: "walpost does not support this type of offset storage"}},
		"nowhere":         {"outbox", "app", false, Storage{}, nil, Stored{Connector: "outbox", State: StateUnknown, Text: "the offset storage is not configured: pass --worker, --offset-file or --offset-topic"}},
	}
	for name, test := range tests {
		got, _ := readStored(t.Context(), &Options{
			Spec:    &connectorconfig.Spec{Name: test.name, Server: test.isServer, Router: router.Options{TopicPrefix: test.server}},
			Storage: test.storage,
			ReadFile: func(path string) ([]byte, error) {
				return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
			},
			ReadTopic: func(_ context.Context, topic string, keep func([]byte) bool) (map[string][]byte, error) {
				if topic != "o" {
					return nil, fmt.Errorf("asked for %q", topic)
				}
				found := map[string][]byte{}
				for k, v := range values {
					if keep([]byte(k)) {
						found[k] = v
					}
				}
				return found, test.err
			},
		})
		if diff := cmp.Diff(test.want, got); diff != "" {
			t.Errorf("%s: (-want +got)\n%s", name, diff)
		}
	}
}

// TestStopCommand: an old Kafka Connect cannot stop a connector, and Strimzi's operator resumes one that was stopped behind its back.
func TestStopCommand(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		spec               *connectorconfig.Spec
		strimzi, terminate bool
		want               string
	}{
		{specOf(2, 4), false, false, "curl -X PUT http://CONNECT:8083/connectors/orders/stop"},
		{specOf(1, 9), false, false, "curl -X DELETE http://CONNECT:8083/connectors/orders"},
		{specOf(1, 9), false, true, "curl -X PUT http://CONNECT:8083/connectors/orders/pause"},
		{specOf(2, 3), true, false, "kubectl delete kafkaconnector orders"},
		{specOf(3, 6), true, false, `kubectl patch kafkaconnector orders --type merge -p '{"spec":{"state":"stopped"}}'`},
		{specOf(3, 6), true, true, `kubectl patch kafkaconnector orders --type merge -p '{"spec":{"state":"paused"}}'`},
	} {
		test.spec.Strimzi = test.strimzi
		got := stopStep(test.spec, test.terminate).Do
		if len(got) != 1 || got[0] != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

// TestRecordsWithoutAnEvent: the plan does not promise to find what cannot be found.
func TestRecordsWithoutAnEvent(t *testing.T) {
	t.Parallel()
	drop := transform.Config{Class: "org.apache.kafka.connect.transforms.DropHeaders", Options: map[string]string{"headers": "type, id"}}
	stamp := transform.Config{Class: "org.apache.kafka.connect.transforms.InsertField$Value", Options: map[string]string{"timestamp.field": "at"}}
	for name, test := range map[string]struct {
		options router.Options
		want    string // a part of the finding
		safe    bool   // after a kill
	}{
		"plain":             {router.Options{}, "", true},
		"no id":             {router.Options{After: []transform.Config{drop}}, "drops the id header", false},
		"a clock":           {router.Options{After: []transform.Config{stamp}}, "Debezium's current time", true},
		"a column's time":   {router.Options{After: []transform.Config{stamp}, FieldEventTimestamp: "at"}, "", true},
		"a constant header": {router.Options{After: []transform.Config{{Class: "InsertField$Value", Options: map[string]string{"static.field": "a"}}}}, "", true},
	} {
		p := Plan{Protection: Protection{Usable: true, Text: "publishes no duplicates"}}
		p.lookAtTransforms(&connectorconfig.Spec{Router: test.options})
		if found := len(p.Findings) > 0; found != (test.want != "") || found && !strings.Contains(p.Findings[0].Text, test.want) {
			t.Errorf("%s: got %+v", name, p.Findings)
		}
		if safe := p.Protection.Text == "publishes no duplicates"; safe != test.safe {
			t.Errorf("%s: got %q", name, p.Protection.Text)
		}
	}
}
