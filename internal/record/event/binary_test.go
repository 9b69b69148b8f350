package event

import (
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"

	"github.com/walpost/walpost/internal/testkit/must"
)

// binaryMessage is a message in the binary form. In texts, a bar stands for the zero byte.
func binaryMessage(texts string) string {
	id, at := uuid.MustParse(eventID), time.Date(2026, 12, 2, 5, 14, 0, 0, time.UTC)
	head := binary.BigEndian.AppendUint64(append([]byte{1}, id[:]...), uint64(at.UnixMicro()))
	return string(head) + strings.ReplaceAll(texts, "|", "\x00")
}

func TestBinaryIsLikeJSON(t *testing.T) {
	t.Parallel()
	for texts, members := range map[string][]string{
		`order|o-1||Created||||||{"n": 1}`: nil,
		"order|o-1||Created||||||\xff|":    {"payload=", `payload_base64="/wA="`},
		"order|o-1||Created||||||":         {"payload=", `payload_base64=""`},

		`order|o-1||Created||||| null |{"n": 1}`: {"headers={}"},
		`order|ö|7|Created|2|t|p|s| {"bb": "1", "a": "2"}|{"n": 1}`: {
			`aggregate_id="ö"`, "aggregate_version=7", "schema_version=2", `tenant_id="t"`, `traceparent="p"`, `tracestate="s"`, `headers={"a": "2", "bb": "1"}`,
		},
	} {
		fromBinary, fromJSON := envelope(t), envelope(t)
		must.OK(t, fromBinary.Event(messageOf(binaryMessage(texts)), &Event{}))
		must.OK(t, fromJSON.Event(inMessage(members...), &Event{}))
		if diff := cmp.Diff(fromJSON.row.New, fromBinary.row.New); diff != "" {
			t.Errorf("%q:\n%s", texts, diff)
		}
	}
}

func TestBinaryRefused(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]string{
		"\x01abc":                                    "too short",
		binaryMessage("order|o-1||Created"):          "no terminating zero byte",
		binaryMessage("order|||Created||||||"):       "missing",
		binaryMessage("a b|o-1||Created||||||"):      "characters other than",
		binaryMessage("order|o-1|0|Created||||||"):   "whole number",
		binaryMessage("order|\xff||Created||||||"):   "not UTF-8",
		binaryMessage("order|o-1||Created|||||{|"):   "not JSON",
		binaryMessage("order|o-1||Created|||||[1]|"): "not a JSON object",
	} {
		if err := envelope(t).Event(messageOf(content), &Event{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", content, err, want)
		}
	}
}

func FuzzBinary(f *testing.F) {
	f.Add(binaryMessage(`order|o-1|7|Created|2|t|p|s|{"a": "2"}|{}`))
	e := envelope(f)
	f.Fuzz(func(t *testing.T, content string) {
		var ev Event
		if err := e.Event(messageOf(content), &ev); err == nil && len(ev.ID) != 36 {
			t.Errorf("an event with the id %q", ev.ID)
		}
	})
}
