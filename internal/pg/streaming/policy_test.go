package streaming

import (
	"testing"
	"time"
)

var passed = Positions{Restart: 101, Confirmed: 200, WALEnd: 200}

func TestResumeDue(t *testing.T) {
	for name, c := range map[string]struct {
		after time.Duration
		at    Positions
		want  bool
	}{
		"passed":                     {firstPause, passed, true},
		"too early":                  {firstPause - time.Second, passed, false},
		"the transaction is open":    {time.Hour, Positions{Restart: 100, Confirmed: 200, WALEnd: 200}, false},
		"much WAL would be reread":   {time.Hour, Positions{Restart: 101, Confirmed: 1 << 30, WALEnd: 1 << 30}, false},
		"restored to an earlier LSN": {time.Hour, Positions{Restart: 10, Confirmed: 20, WALEnd: 20}, true},
	} {
		var p Policy
		now := time.Now()
		p.Pause(now, 100)
		now = now.Add(c.after)
		if due, streams := p.ResumeDue(now, c.at), p.BeginSession(now); due != c.want || streams != c.want || p.ResumeDue(now, c.at) {
			t.Errorf("%s: due %v, streams %v, want %v and only one restart", name, due, streams, c.want)
		}
	}
}

func TestPauseDoublesAndResets(t *testing.T) {
	var p Policy
	now := time.Now()
	for _, minutes := range []time.Duration{10, 20, 40, 80, 160, 320, 640, 720, 720} {
		pause := p.Pause(now, 100)
		now = now.Add(pause)
		if pause != minutes*time.Minute || !p.ResumeDue(now, passed) || !p.BeginSession(now) {
			t.Fatalf("pause %s, want streaming after %d minutes", pause, minutes)
		}
	}
	if pause := p.Pause(now.Add(24*time.Hour), 100); pause != firstPause {
		t.Errorf("pause %s after a day of streaming", pause)
	}
}
