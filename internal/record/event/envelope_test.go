package event

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/testkit/must"
)

// inMessage is a logical message with a member that is changed or added, or taken out where its
// value is empty.
func inMessage(members ...string) *decoder.Change {
	text := ""
	for _, m := range []string{
		`event_id="` + eventID + `"`, `aggregate_type="order"`, `aggregate_id="o-1"`, `event_type="Created"`, `payload={"n": 1}`, `occurred_at="2026-12-02T05:14:00Z"`,
	} {
		name, value, _ := strings.Cut(m, "=")
		for _, other := range members {
			if n, v, _ := strings.Cut(other, "="); n == name {
				value = v
			}
		}
		if value != "" {
			text += `"` + name + `": ` + value + " ,\n"
		}
	}
	for _, m := range members {
		if name, value, _ := strings.Cut(m, "="); !strings.Contains(text, `"`+name+`"`) && value != "" {
			text += `"` + name + `":` + value + `,`
		}
	}
	return messageOf(" {" + strings.TrimRight(text, " ,\n") + "} ")
}

func messageOf(content string) *decoder.Change {
	return &decoder.Change{
		Kind: decoder.KindMessage, Ordinal: 1, Transaction: &decoder.Transaction{XID: 1, CommitLSN: commitLSN, CommitTime: commitTime},
		Message: decoder.LogicalMessage{Transactional: true, LSN: 0x100, Prefix: MessagePrefix, Content: []byte(content)},
	}
}

func envelope(t testing.TB) *Envelope {
	t.Helper()
	e, err := NewEnvelope(Table{})
	must.OK(t, err)
	return e
}

func TestEnvelope(t *testing.T) {
	t.Parallel()
	plain := []string{"aggregate_type=order", "event_type=Created", "schema_version=1", "occurred_at=2026-12-02 05:14:00+00"}
	for _, tt := range []struct {
		name    string
		members []string
		id, key string
		payload string
		headers []string
	}{
		{"plain", nil, eventID, "o-1", `{"n": 1}`, plain},
		{"spelling of the payload", []string{`payload=[1 , "a\u0041", {"b" :2}]`}, eventID, "o-1", `[1 , "a\u0041", {"b" :2}]`, plain},
		{"payload is a word", []string{`payload=null`}, eventID, "o-1", `null`, plain},
		{"bytes", []string{`payload=`, `payload_base64="AP8=\n"`}, eventID, "o-1", "\x00\xff", plain},
		{"no bytes", []string{`payload=`, `payload_base64=""`}, eventID, "o-1", "", plain},
		{"a number as key", []string{`aggregate_id=42`}, eventID, "42", `{"n": 1}`, plain},
		{"escapes", []string{`aggregate_id="\u00e9\"\\\ud83d\ude9a"`}, eventID, `é"\🚚`, `{"n": 1}`, plain},
		{"id in capitals", []string{`event_id="` + strings.ToUpper(eventID) + `"`}, eventID, "o-1", `{"n": 1}`, plain},
		{"an empty list as headers", []string{`headers=[ ]`}, eventID, "o-1", `{"n": 1}`, plain},
		{"members that are null", []string{`tenant_id=null`, `headers=null`, `aggregate_version=null`, `schema_version=null`}, eventID, "o-1", `{"n": 1}`, plain},
		{"all", []string{
			`aggregate_version="7"`, `schema_version=2`, `tenant_id="t"`, `traceparent="p"`, `tracestate="s"`, `occurred_at="2026-12-02 07:14:00.1234567+02:00"`,
			`headers={"bb": "2", "c" : "3", "a":"old","a": "1"}`,
		}, eventID, "o-1", `{"n": 1}`, []string{
			"aggregate_type=order", "event_type=Created", "schema_version=2", "aggregate_version=7", "occurred_at=2026-12-02 05:14:00.123457+00",
			"traceparent=p", "tracestate=s", "tenant_id=t", "a=1", "c=3", "bb=2",
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			e, ev := envelope(t), Event{}
			for range 2 { // nothing stays of the one before
				must.OK(t, e.Event(inMessage(`tenant_id="old"`, `headers={"old": "1"}`), &ev))
				must.OK(t, e.Event(inMessage(tt.members...), &ev))
				var headers []string
				for _, h := range ev.Headers {
					headers = append(headers, h.Name+"="+string(h.Value))
				}
				if string(ev.ID) != tt.id || string(ev.AggregateID) != tt.key || string(ev.Payload) != tt.payload || ev.Payload == nil || !ev.Time.Equal(commitTime) {
					t.Errorf("event is %s %s %q %s", ev.ID, ev.AggregateID, ev.Payload, ev.Time.Format(time.RFC3339Nano))
				}
				if diff := cmp.Diff(tt.headers, headers); diff != "" {
					t.Errorf("headers (-want +got):\n%s", diff)
				}
			}
		})
	}
}

// manyNames are members of as many names. Compared with each other they would take long.
func manyNames() string {
	var b strings.Builder
	for n := range 50_000 {
		fmt.Fprintf(&b, `"%d":0,`, n)
	}
	return b.String()
}

// TestEnvelopeIsNotCopied: however a member is spelt, reading it takes little more than the payload that it gives.
func TestEnvelopeIsNotCopied(t *testing.T) { // not parallel: it counts the allocations of the process
	const size = 900_000
	long := `"\/AAA` + strings.Repeat("AAAA", size/4) + `"`
	cases := map[string]*decoder.Change{
		"a name":         messageOf(`{` + long + `: 1}`),
		"base64":         inMessage(`payload=`, `payload_base64=`+long),
		"base64, a list": inMessage(`payload=`, `payload_base64=[`+long+`]`),
		"a header name":  inMessage(`headers={"` + strings.Repeat("<", size) + `": 1}`),
	}
	for _, m := range members[:memberBytes] {
		cases[m.name] = inMessage(m.name + "=" + long)
	}
	e := envelope(t)
	for name, c := range cases {
		most := uint64(size)
		if name == "a header name" { // headers are bounded, and are put in order
			most *= 4
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_ = e.read(c)
		runtime.ReadMemStats(&after)
		if took := after.TotalAlloc - before.TotalAlloc; took > most {
			t.Errorf("%s: took %d bytes, more than %d", name, took, most)
		}
	}
}

// FuzzEscapedBase64: the payload is what the standard library makes of the string.
func FuzzEscapedBase64(f *testing.F) {
	piece := strings.Repeat("AAAA", 255)
	for _, seed := range []string{
		`\/AAA`, `\u002BA\u003d=`, `A\r\nA\u000aAA`, `\n`, `\/AA`, `\/AA\t`, `\/AA\\`, `\/AA\u0141`, `\/AA\u0000`, `\/AAé`, `AA==\/AAA`,
		piece + `\/A==`, piece + `\/A==\n`, piece + `\/A==AAAA`, piece + `\/AAA` + piece + piece + `Zg==`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var s string
		if json.Unmarshal([]byte(`"`+text+`"`), &s) != nil {
			return
		}
		want, err := base64.StdEncoding.DecodeString(s)
		if got, ok := appendBase64([]byte{}, []byte(text)); ok != (err == nil) || ok && (got == nil || !bytes.Equal(got, want)) {
			t.Errorf("%q gives %q, %v; want %q, %v", text, got, ok, want, err)
		}
	})
}

func TestEnvelopeRejects(t *testing.T) {
	t.Parallel()
	alone := inMessage()
	alone.Transaction, alone.Message.Transactional = nil, false
	for _, tt := range []struct {
		name string
		c    *decoder.Change
		want string
	}{
		{"empty", messageOf(""), "not JSON"},
		{"half", messageOf(`{"event_id": "`), "not JSON"},
		{"bytes", messageOf("\xff"), "not UTF-8"},
		{"a list", messageOf(`[1]`), "not a JSON object"},
		{"nothing", messageOf(`{}`), "column event_id: missing, but required for an event"},
		{"outside of a transaction", alone, "not transactional, so it would be published even after a rollback"},
		{"no id", inMessage(`event_id=`), "column event_id: missing, but required for an event"},
		{"no payload", inMessage(`payload=`), "column payload: missing, but required for an event"},
		{"two payloads", inMessage(`payload_base64="AA=="`), "column payload_base64: conflicts with another payload field"},
		{"not base64", inMessage(`payload=`, `payload_base64="A"`), "column payload_base64: not base64"},
		{"id", inMessage(`event_id="1"`), "column event_id: not a UUID"},
		{"topic", inMessage(`aggregate_type="a/b"`), "column aggregate_type: has characters other than A-Z a-z 0-9 . _ -"},
		{"long", inMessage(`aggregate_id="` + strings.Repeat("é", 513) + `"`), "column aggregate_id: longer than 1024"},
		{"empty key", inMessage(`aggregate_id=""`), "column aggregate_id: empty, but required for an event"},
		{"a truth", inMessage(`aggregate_id=true`), "column aggregate_id: not a string"},
		{"NUL", inMessage(`aggregate_id="a\u0000"`), "column aggregate_id: has an escape that PostgreSQL cannot store as text"},
		{"half a character", inMessage(`aggregate_id="\ud83d"`), "column aggregate_id: has an escape that PostgreSQL cannot store as text"},
		{"version", inMessage(`aggregate_version=0`), "column aggregate_version: not a whole number from 1 to 9223372036854775806"},
		{"time without offset", inMessage(`occurred_at="2026-12-02T05:14:00.000000"`), "column occurred_at: not a timestamp with a UTC offset, such as 2026-12-02T05:14:00.123Z"},
		{"headers", inMessage(`headers=["a"]`), "column headers: not a JSON object"},
		{"a forged header", inMessage(`headers={"event_type": "x"}`), `column headers: has a member "event_type", which is the name of another header`},
		{"a name with NUL", inMessage(`headers={"a\u0000": "x"}`), `column headers: has a member "a\x00": PostgreSQL cannot store that name as text, nor can consumers`},
		{"large headers", inMessage(`headers={"` + strings.Repeat("<", 2<<20) + `":0}`), "column headers: has 2097158 bytes, but columns other than the payload are limited to 1048576"},
		{"very many headers", inMessage("headers={" + manyNames() + `"a":0}`), "column headers: has more than 8192 members"},
		{"misspelt", inMessage(`tennant_id="x"`), `column "tennant_id": not a known event field`},
		{"twice", messageOf(`{"event_type": "a", "event_type": "b"}`), "column event_type: appears twice"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			e := envelope(t)
			var ev Event
			err := e.Event(tt.c, &ev)
			if err == nil || !strings.HasSuffix(err.Error(), ": "+tt.want) || !strings.Contains(err.Error(), `(logical message "outbox") at 0/`) {
				t.Errorf("error is %v, want one with %s", err, tt.want)
			}
			if e.Aggregate(tt.c, &ev); tt.name == "misspelt" && string(ev.AggregateID) != "o-1" {
				t.Errorf("the aggregate is %q", ev.AggregateID)
			}
		})
	}
}

func FuzzEnvelope(f *testing.F) {
	f.Add(string(inMessage().Message.Content))
	f.Add(`{"a":[{"b":"\"}"},1 ,true],"headers":{"x":"1"}, "payload" : 1}`)
	f.Fuzz(func(t *testing.T, content string) {
		e := envelope(t)
		var ev Event
		if err := e.Event(messageOf(content), &ev); err == nil && (len(ev.ID) != 36 || len(ev.AggregateID) == 0) {
			t.Errorf("%q makes an event without id or aggregate", content)
		}
	})
}
