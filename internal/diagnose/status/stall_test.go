package status

import (
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/relay/health"
)

func TestStallRoundTrip(t *testing.T) {
	t.Parallel()
	since := time.Unix(1_700_000_000, 0).UTC()
	sent := health.Stall("abc", health.TopicMissing, "topic 'x' is missing", "one\n; drop table t -- &hint=no", `create "x"`, health.Delays, since)
	sql := stallQuery("abc", sent)
	if strings.Count(sql, "'") != 2 || strings.ContainsAny(sql, "\n;") {
		t.Errorf("the texts became SQL: %s", sql)
	}
	if got := parseStall("abc", sent.Code.String(), sql); *got != *sent {
		t.Errorf("got %+v, want %+v", got, sent)
	}
	sent.Text = strings.Repeat("x", 2000)
	sql = stallQuery("abc", sent)
	if got := parseStall("abc", sent.Code.String(), sql); len(sql) > longestQuery || got.Hint != sent.Hint || !strings.Contains(got.Text, "instance abc") {
		t.Errorf("with a long text, %d bytes give %+v", len(sql), got)
	}
	if got := parseStall("abc", sent.Code.String(), "<insufficient privilege>"); got.Code != sent.Code || got.Severity != health.Fail || got.Cause == "" {
		t.Errorf("without the query: %+v", got)
	}
}
