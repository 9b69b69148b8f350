package logging

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// patience is how long one line waits for the reader of the log. The next lines do not wait.
	patience = 100 * time.Millisecond
	// waitingLines is how many lines are kept for a reader that does not read.
	waitingLines = 1000
)

// writer writes lines one at a time. A line is written when Write returns, so none is lost when
// the process ends. But where the log is a pipe whose reader has stopped, the relay goes on: the next
// lines wait in memory, and the newest are dropped when they are too many.
type writer struct {
	w    io.Writer
	note func(dropped int64) []byte // a line that says it

	mu      sync.Mutex
	lines   []*line
	writing bool // a goroutine is writing the queued lines
	stuck   bool
	dropped int64
}

type line struct {
	text    []byte
	written chan struct{}
}

func (l *writer) Write(p []byte) (int, error) {
	next := &line{bytes.Clone(p), make(chan struct{})}
	l.mu.Lock()
	if len(l.lines) == waitingLines {
		l.dropped++
		l.mu.Unlock()
		return len(p), nil
	}
	l.lines = append(l.lines, next)
	if !l.writing {
		l.writing = true
		go l.write()
	}
	stuck := l.stuck
	l.mu.Unlock()
	if stuck {
		return len(p), nil
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-next.written:
	case <-timer.C:
		l.mu.Lock()
		l.stuck = l.writing
		l.mu.Unlock()
	}
	return len(p), nil
}

func (l *writer) write() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.lines) > 0 || l.dropped > 0 {
		next := &line{written: make(chan struct{})}
		if len(l.lines) > 0 {
			next, l.lines = l.lines[0], l.lines[1:]
		} else {
			next.text, l.dropped = l.note(l.dropped), 0
		}
		l.mu.Unlock()
		_, _ = l.w.Write(next.text) // the log is where an error would be told
		close(next.written)
		l.mu.Lock()
	}
	l.writing, l.stuck = false, false
}

func (*writer) Sync() error { return nil }
