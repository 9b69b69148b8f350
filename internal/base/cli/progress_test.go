package cli

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestProgress(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name     string
		terminal bool
		want     string
	}{
		{"terminal", true, "\r\x1b[Kevents: 100 of 1000, 50/s, about 18s left\r\x1b[Kevents: 200 of 1000, 66/s, about 12s left\r\x1b[K" +
			"note: Kafka is away\n\r\x1b[Kevents: 1000 of 1000, 71/s\r\x1b[K"},
		{"file", false, "note: events: 100 of 1000, 50/s, about 18s left\nnote: Kafka is away\nnote: events: 1000 of 1000, 71/s\n"},
	} {
		var b bytes.Buffer
		now := time.Unix(0, 0)
		p := NewProgress(&b, nil)
		p.terminal, p.now = test.terminal, func() time.Time { return now }
		for _, step := range []struct {
			after time.Duration
			done  int64
		}{{0, 0}, {500 * time.Millisecond, 50}, {2 * time.Second, 100}, {3 * time.Second, 200}, {14 * time.Second, 1000}} {
			now = time.Unix(0, 0).Add(step.after)
			if step.done == 1000 {
				p.Note("Kafka is away")
				p.Note("Kafka is away")
			}
			p.Show("events", step.done, 1000)
		}
		p.End()
		if got := b.String(); got != test.want {
			t.Errorf("%s: got\n%q, want\n%q", test.name, got, test.want)
		}
	}
}

func TestProgressEndsAtItsDeadline(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	now := time.Unix(0, 0)
	p := NewProgress(&b, nil)
	p.now = func() time.Time { return now }
	p.Deadline = now.Add(25 * time.Second)
	p.Show("events", 0, 1000)
	now = now.Add(10 * time.Second)
	p.Show("events", 10, 1000)
	if want := "note: events: 10 of 1000, 1/s, about 15s left\n"; b.String() != want {
		t.Errorf("got %q, want %q", &b, want)
	}
}

func TestShowElapsed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		stop := NewProgress(&out, nil).ShowElapsed("searching")
		time.Sleep(25 * time.Second)
		stop()
		time.Sleep(time.Minute)
		if got := out.String(); strings.Count(got, "\n") != 2 || !strings.Contains(got, "searching: 20s") {
			t.Errorf("output %q", got)
		}
	})
}
