package page

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
)

// TestForeignTextStaysText: topics, reasons and the operator log are written by others.
func TestForeignTextStaysText(t *testing.T) {
	t.Parallel()
	const nasty = `</title><img src=x>" postgres://u:hunter2@db`
	f := &diagnose.Facts{
		Source: diagnose.SlotSource{},
		Slot:   &slot.Info{Exists: true, Active: true}, Relay: &diagnose.Status{State: "holding", Reason: new("mapping"), Detail: new(nasty), Hint: new(nasty)},
		Quarantine:  &checkpoint.QuarantineSummary{Events: 1, Reasons: []checkpoint.QuarantineReason{{Topic: nasty, Reason: nasty, Events: 1}}},
		Gaps:        []checkpoint.Gap{{Reason: nasty, Detail: nasty}},
		Maintenance: &checkpoint.Maintenance{Reason: nasty},
		Operations:  []diagnose.Operation{{Command: nasty, Operator: nasty, Reason: nasty}},
		Instances:   []slot.User{{Application: "walpost/s/<img>", Host: "<img>"}},
	}
	var b bytes.Buffer
	must.OK(t, New(&status.Gatherer{}, "v1", nil).newView(f).document().Render(&b))
	if page := b.String(); strings.Contains(page, "<img") || strings.Contains(page, "hunter2") || strings.Count(page, "&lt;img") < 8 {
		t.Error(page)
	}
}

// TestLabels renders a stalled relay with each reason. The page must show labels, and keep the codes as tooltips.
func TestLabels(t *testing.T) {
	t.Parallel()
	notProse := regexp.MustCompile(`(?s)<style>.*?</style>|<script>.*?</script>|<code>.*?</code>|<[^>]*>`)
	jargon := regexp.MustCompile(`\b(holding|held|poison|tail|copy|recovering|behind|taken.back|kafka.lost)\b`)
	for _, code := range health.Codes() {
		s := admin.Status{State: string(health.Holding), Reason: new(code.String()), Hint: new("a hint")}
		p := New(&status.Gatherer{}, "v1", nil)
		p.Record(s)
		f := &diagnose.Facts{
			Source: diagnose.SlotSource{}, Slot: &slot.Info{Exists: true, Active: true}, Relay: &s,
			Gaps: []checkpoint.Gap{{Reason: checkpoint.KafkaLost}},
		}
		var b bytes.Buffer
		must.OK(t, p.newView(f).document().Render(&b))
		if words := jargon.FindAllString(notProse.ReplaceAllString(b.String(), " "), -1); words != nil {
			t.Errorf("%s: the page shows %q", code, words)
		}
		shown := []string{s.State, checkpoint.KafkaLost}
		if f.Relay.Unready() != nil && health.Label(code.String()) != code.String() {
			shown = append(shown, code.String())
		}
		for _, name := range shown {
			if !strings.Contains(b.String(), name+`">`+health.Label(name)+"<") {
				t.Errorf("%s: no label has the tooltip %s", code, name)
			}
		}
	}
}

func TestHistory(t *testing.T) {
	t.Parallel()
	var h history
	s := admin.Status{At: time.Unix(1e9, 0), LagSeconds: new(0.5)}
	for second := range 2 * 3600 {
		s.At, s.Published.Events = s.At.Add(time.Second), s.Published.Events+20
		if s.State = "streaming"; second%100 == 0 {
			s.State = "catching_up"
		}
		if second == 7000 { // another instance of the same process
			s.Published.Events = 0
		}
		h.record(&s)
	}
	samples, changes := h.read()
	if len(changes) != mostEntries || s.At.Sub(samples[0].at).Round(time.Minute) != time.Hour {
		t.Errorf("%d changes, samples since %s", len(changes), s.At.Sub(samples[0].at))
	}
	c := newChart("", samples, s.At, func(s sample) float64 { return s.published }, 1, words.Rate)
	if c.Now != "20 events/s" || c.Peak != c.Now || c.Window != "60 min ago" || strings.Contains(c.Line, "NaN") {
		t.Errorf("now %s, peak %s, from %s", c.Now, c.Peak, c.Window)
	}
}

func TestCommandsAreCode(t *testing.T) {
	t.Parallel()
	v := &view{}
	for hint, want := range map[*problem.Remedy]string{
		problem.Do("run %q, then", walpost.ReplayTopics.With(`<"`)):            `run <code>walpost replay <span>--in-topic</span> &#39;&lt;&#34;&#39;</code>, then`,
		problem.Do("it (%s), or", problem.Literal("kafka-topics.sh --create")): `it (<code><span>kafka-topics.sh</span> <span>--create</span></code>), or`,
		problem.SQL("select pg_reload_conf()").Prefix(`slot "walpost": `):      `slot &#34;walpost&#34;: <code>select pg_reload_conf()</code>`,
	} {
		var b bytes.Buffer
		if must.OK(t, v.hint(hint).Render(&b)); b.String() != want {
			t.Errorf("got %s, want %s", &b, want)
		}
	}
}

// TestGapsAreUnknownWithoutPostgres checks that the page does not report an absence of gaps that it could not read.
func TestGapsAreUnknownWithoutPostgres(t *testing.T) {
	t.Parallel()
	var none, unread, outdated strings.Builder
	must.OK(t, (&view{}).gaps().Render(&none))
	must.OK(t, (&view{Unreachable: true}).gaps().Render(&unread))
	must.OK(t, (&view{Outdated: true}).gaps().Render(&outdated))
	if none.String() == unread.String() || none.String() == outdated.String() {
		t.Errorf("although it cannot read the gaps, the page shows %s", &none)
	}
}

func TestStandbyHasNoRate(t *testing.T) {
	t.Parallel()
	for streaming, want := range map[bool]string{true: words.Rate(0), false: "no data"} {
		var h history
		s := admin.Status{At: time.Now()}
		s.Slot.Streaming = streaming
		h.record(&s)
		s.At = s.At.Add(sampleInterval)
		h.record(&s)
		c := newChart("", h.samples, s.At, func(s sample) float64 { return s.published }, 1, words.Rate)
		if c.Now != want || (c.Peak == words.Rate(0)) != streaming {
			t.Errorf("streaming %t: %+v", streaming, c)
		}
	}
}

func TestRatesHaveOneWindow(t *testing.T) {
	t.Parallel()
	p := New(&status.Gatherer{}, "v1", nil)
	s := admin.Status{At: time.Now(), State: string(health.Streaming), Ready: true}
	s.Slot.Streaming = true
	p.Record(s)
	s.At = s.At.Add(sampleInterval)
	s.Received = 1000
	s.Published.Events = 1000
	s.Published.PerSecond = 17 // of the last minute
	p.Record(s)
	v := p.newView(&diagnose.Facts{Source: diagnose.SlotSource{}, Slot: &slot.Info{Exists: true, Active: true}, Relay: &s})
	for _, shown := range []string{v.Verdict.Cause, v.Received, v.Published, v.Charts[0].Now} {
		if !strings.HasSuffix(shown, words.Rate(200)) {
			t.Errorf("the page shows %q, want %s", shown, words.Rate(200))
		}
	}
}
