package status

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/health"
)

func TestStallRoundTrip(t *testing.T) {
	t.Parallel()
	since := time.Unix(1_700_000_000, 0).UTC()
	sent := []health.Finding{stall(health.TopicMissing, "topic 'x' is missing", "one\r\n; drop table tâ😀 -- \"hint\":null", problem.Do(`create "x"`), health.Delays, since)}
	for _, code := range []health.Code{health.HeadersAbsent, health.CleanupFailed, health.OtherPartitioner, health.JobFailed} {
		sent = append(sent, stall(code, "", "text", problem.Do("hint"), health.Attention, time.Time{}))
	}
	sent[4].Subject = "survey"
	sql := stallQuery(stallPrefix+"abc/", sent)
	name := strings.Split(sql, "'")[1]
	if strings.ContainsFunc(sql, func(r rune) bool { return r < ' ' || r > '~' }) || len(name) > longestName {
		t.Errorf("the texts became SQL, or the name is too long: %s", sql)
	}
	codes := strings.TrimPrefix(name, stallPrefix+"abc/")
	if got := parseStall("abc", codes, sql); fmt.Sprint(got) != fmt.Sprint(sent) {
		t.Errorf("got %+v, want %+v", got, sent)
	}
	sent[0].Text = strings.Repeat("x", 2000)
	sql = stallQuery(stallPrefix+"abc/", sent)
	got := parseStall("abc", codes, sql)
	if len(sql) > longestQuery || got[0].Hint.String() != sent[0].Hint.String() || !strings.Contains(got[0].Text, "instance abc") || fmt.Sprint(got[1:]) != fmt.Sprint(sent[1:]) {
		t.Errorf("with a long text, %d bytes give %+v", len(sql), got)
	}
	got = parseStall("abc", codes, "<insufficient privilege>")
	if len(got) != 3 || got[0].Severity != health.Fail || got[1].Code != health.HeadersAbsent || got[1].Severity != health.Warn {
		t.Errorf("without the query: %+v", got)
	}
}

func stall(code health.Code, cause, text string, hint *problem.Remedy, impact health.Impact, since time.Time) health.Finding {
	f := health.NewFinding(code, text, hint)
	f.Cause, f.Since = cmp.Or(cause, f.Cause), since
	f.SetImpact(impact)
	return f
}
