package cli

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"time"
)

// eraseLine returns a terminal's cursor to the start of its line, and erases the line.
const eraseLine = "\r\x1b[K"

// BusyLine shows on a terminal how long a command has been running, whenever the command has been silent for a while.
// It covers the work that has no Progress. All output must go through Wrap, which erases the line first.
type BusyLine struct {
	mu      sync.Mutex
	wrote   time.Time // when the command last printed
	midLine bool      // the cursor is after a prompt, or in the line of a Progress
	shownOn io.Writer // nil: the line is not shown
}

// Wrap returns a writer for the command's output to w.
func (b *BusyLine) Wrap(w io.Writer) io.Writer { return &sharedWriter{w, b} }

// Show keeps the line on terminal up to date until stop is called. terminal must not be a result of Wrap.
func (b *BusyLine) Show(terminal io.Writer, what string) (stop func()) {
	began := time.Now()
	done := make(chan struct{})
	go func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(quiet):
				b.draw(terminal, what, time.Since(began))
			}
		}
	}()
	return func() {
		done <- struct{}{}
		b.mu.Lock()
		defer b.mu.Unlock()
		b.erase()
	}
}

func (b *BusyLine) draw(terminal io.Writer, what string, elapsed time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.midLine && time.Since(b.wrote) >= quiet && elapsed >= 2*quiet {
		_, _ = fmt.Fprintf(terminal, "%s%s: %s", eraseLine, what, elapsed.Round(time.Second))
		b.shownOn = terminal
	}
}

func (b *BusyLine) erase() {
	if b.shownOn != nil {
		_, _ = io.WriteString(b.shownOn, eraseLine)
		b.shownOn = nil
	}
}

// sharedWriter is an output that shares the terminal with a BusyLine.
type sharedWriter struct {
	w    io.Writer
	line *BusyLine
}

// Write implements io.Writer.
func (s *sharedWriter) Write(p []byte) (int, error) {
	b := s.line
	b.mu.Lock()
	b.erase()
	b.midLine = true // the write may block, for example on a pager, and must not delay the other output
	b.mu.Unlock()
	n, err := s.w.Write(p)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.wrote = time.Now()
	b.midLine = !bytes.HasSuffix(p, []byte("\n")) && !bytes.HasSuffix(p, []byte(eraseLine))
	return n, err
}
