package socket

import (
	"testing"
	"time"
)

func TestPacer(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	catchUp := func(bytes int) []int { return []int{bytes - 200, 100, 100} }
	var p pacer
	var now time.Duration
	for _, step := range []struct {
		name  string
		after time.Duration
		reads []int
		want  time.Duration
	}{
		{"full segments", ms, []int{1448, 1448, windowBytes}, 0},
		{"one small read ends a window", ms, []int{windowBytes, 100}, 0},
		{"single messages", ms, []int{100, 100}, firstPause},
		{"slightly ahead of the server's rate", firstPause, []int{pauseBytes / 16}, 0},
		{"far ahead of it", 0, []int{pauseBytes * 7 / 16}, firstPause / 2},
		{"catching up", 0, []int{pacedBytes}, 0},
		{"a fast server", 128*ms - firstPause, catchUp(pauseBytes*15/2 - pacedBytes), 16 * ms},
		{"a slower server", 40 * ms, catchUp(2 * pauseBytes), 20 * ms},
		{"it seems slow", 60 * ms, catchUp(pauseBytes), firstPause},
		{"a rest shows whether it is", 60 * ms, catchUp(pauseBytes), 0},
		{"during the rest", restFactor*firstPause - ms, catchUp(2 * pauseBytes), 0},
		{"it is slow without pauses too", 321*ms - restFactor*firstPause, catchUp(2 * pauseBytes), 80 * ms},
		{"reading at its rate", 80 * ms, []int{pauseBytes / 2}, 40 * ms},
		{"pauses speed it up", 400 * ms, catchUp(pauseBytes * 31 / 2), 30 * ms},
		{"a stall", time.Second, catchUp(pauseBytes), 60 * ms},
		{"after a long silence", 1000 * time.Hour, []int{1, 1}, 80 * ms},
		{"the server kept pace, but its send buffer is small", 400 * ms, catchUp(pacedBytes + pauseBytes*3/4), 0},
		{"it is fast without pauses", time.Second, catchUp(100 * pauseBytes), firstPause},
		{"the pause collected only a window", firstPause, catchUp(2 * windowBytes), 0},
		{"a trickle gets no longer pause", time.Second, catchUp(pauseBytes), firstPause},
		{"and rests again", firstPause, []int{100, 100}, 0},
		{"a very slow server", 300 * ms, catchUp(2 * pauseBytes), maxPause},
	} {
		now += step.after
		for _, n := range step.reads {
			p.received(n)
		}
		if got := p.nextPause(now); got != step.want {
			t.Fatalf("%s: pause of %v, want %v", step.name, got, step.want)
		}
	}
}

func TestBacklogBeginsWithTheFirstPause(t *testing.T) {
	t.Parallel()
	for _, uptime := range []time.Duration{time.Millisecond, 150 * time.Millisecond, 300 * time.Millisecond, time.Hour} {
		var p pacer
		for _, n := range []int{2 * pauseBytes, 100, 100} {
			p.received(n)
		}
		if got := p.nextPause(uptime); got != firstPause {
			t.Errorf("%v after the start: pause of %v, want %v", uptime, got, firstPause)
		}
	}
}
