package cli

import (
	"fmt"
	"io"
	"time"
)

const (
	// quiet is how long a command may take before it tells how far it is.
	quiet = time.Second
	// lineInterval is how often it does where each time is a new line.
	lineInterval = 10 * time.Second
)

// Progress tells how far a command is that takes long: on a terminal in one line that is
// rewritten, elsewhere in a line now and then.
type Progress struct {
	// Deadline, if set, is when the work ends at the latest.
	Deadline time.Time

	w        io.Writer
	line     io.Writer // takes what moves the cursor: w, without its cleaner
	terminal bool
	now      func() time.Time
	format   func(int64) string // of an amount

	began time.Time
	first int64
	shown time.Time
	open  bool // the cursor is in a line that is rewritten
	noted string
}

// NewProgress writes to w. format is for amounts such as bytes; nil: numbers as they are.
func NewProgress(w io.Writer, format func(int64) string) *Progress {
	if format == nil {
		format = func(n int64) string { return fmt.Sprint(n) }
	}
	p := &Progress{w: w, line: w, terminal: IsTerminal(w), now: time.Now, format: format}
	if c, ok := w.(*cleaner); ok {
		p.line = c.w
	}
	return p
}

// Show says how much is done of what; a total of zero is not known.
func (p *Progress) Show(what string, done, total int64) {
	now := p.now()
	if p.began.IsZero() {
		p.began, p.first = now, done
	}
	elapsed := now.Sub(p.began)
	if elapsed < quiet || !p.terminal && now.Sub(p.shown) < lineInterval {
		return
	}
	p.shown = now
	text := what + ": " + p.format(done)
	if total > 0 {
		text += " of " + p.format(total)
	}
	if rate := float64(done-p.first) / elapsed.Seconds(); rate > 0 {
		text += ", " + p.format(int64(rate)) + "/s"
		if total > done {
			left := time.Duration(float64(total-done) / rate * float64(time.Second))
			if !p.Deadline.IsZero() {
				left = min(left, max(p.Deadline.Sub(now), 0))
			}
			text += ", about " + left.Round(time.Second).String() + " left"
		}
	}
	p.print(text)
}

// ShowElapsed shows the running time of work that cannot be counted, such as one long query. Until stop has returned,
// nothing else may use p or its writer.
func (p *Progress) ShowElapsed(what string) (stop func()) {
	interval := lineInterval
	if p.terminal {
		interval = quiet
	}
	began, done := p.now(), make(chan struct{})
	go func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(interval):
				p.print(what + ": " + p.now().Sub(began).Round(time.Second).String())
			}
		}
	}()
	return func() {
		done <- struct{}{}
		p.End()
	}
}

func (p *Progress) print(text string) {
	if !p.terminal {
		PrintNote(p.w, text)
		return
	}
	_, _ = fmt.Fprint(p.line, eraseLine)
	fmt.Fprint(p.w, text)
	p.open = true
}

// Note prints a sentence, unless it is the one of before.
func (p *Progress) Note(text string) {
	if text == p.noted {
		return
	}
	p.noted = text
	p.End()
	PrintNote(p.w, text)
}

// End leaves the line.
func (p *Progress) End() {
	if p.open {
		_, _ = fmt.Fprint(p.line, eraseLine)
		p.open = false
	}
}

// ClearScreen erases the terminal that w writes to. It does nothing if w is not a terminal.
func ClearScreen(w io.Writer) {
	if c, ok := w.(*cleaner); ok {
		w = c.w
	}
	if IsTerminal(w) {
		_, _ = io.WriteString(w, "\x1b[H\x1b[2J")
	}
}
