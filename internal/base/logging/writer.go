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
	// flushTimeout is how long a reader that has stopped can delay the exit.
	flushTimeout = 2 * time.Second
	// waitingLines is how many lines are kept for a reader that does not read.
	waitingLines = 1000
)

// writer writes lines one at a time. Normally a line is written when Write returns. If the reader is
// slow or has stopped, the relay goes on: lines are queued in memory, and the newest are dropped when
// the queue is full. Sync waits for the queue.
type writer struct {
	w    io.Writer
	note func(dropped int64) []byte // a line that says it

	mu      sync.Mutex
	lines   []*line
	writing chan struct{} // closed when the goroutine that writes the queue ends; nil: none runs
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
	if l.writing == nil {
		l.writing = make(chan struct{})
		go l.write()
	}
	stuck := l.stuck
	l.mu.Unlock()
	if stuck {
		return len(p), nil
	}
	select {
	case <-next.written:
	case <-time.After(patience):
		l.mu.Lock()
		l.stuck = l.writing != nil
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
	close(l.writing)
	l.writing, l.stuck = nil, false
}

func (l *writer) Sync() error {
	l.mu.Lock()
	writing := l.writing
	l.mu.Unlock()
	if writing != nil {
		select {
		case <-writing:
		case <-time.After(flushTimeout):
		}
	}
	return nil
}
