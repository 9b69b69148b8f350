package page

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
)

const (
	sampleInterval = 5 * time.Second
	// The charts cover the life of the process, within these bounds.
	shortestWindow = time.Minute
	longestWindow  = time.Hour
	// mostEntries bounds the timeline.
	mostEntries = 20
)

// history is the last hour of this process.
type history struct {
	mu      sync.Mutex
	samples []sample
	changes []entry
	state   string // state and reason of the last change

	counted             time.Time // when received and published were read
	received, published uint64
}

// sample has rates per second and the lag in seconds. NaN is unknown.
type sample struct {
	at                       time.Time
	received, published, lag float64
}

// entry is a line of the timeline.
type entry struct {
	At           time.Time
	Severity     health.Severity // empty for a command
	What, Detail string
}

func (h *history) record(s *diagnose.Status) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.noteState(s)
	elapsed := s.At.Sub(h.counted)
	if elapsed < sampleInterval {
		return
	}
	if elapsed < 3*sampleInterval && s.Received >= h.received && s.Published.Events >= h.published { // else the counters have restarted
		next := sample{s.At, float64(s.Received-h.received) / elapsed.Seconds(), float64(s.Published.Events-h.published) / elapsed.Seconds(), math.NaN()}
		if !s.Slot.Streaming && next.published == 0 { // another instance may be publishing
			next.published = math.NaN()
		}
		if s.LagSeconds != nil {
			next.lag = *s.LagSeconds
		}
		h.samples = append(slices.DeleteFunc(h.samples, func(old sample) bool { return s.At.Sub(old.at) > longestWindow }), next)
	}
	h.counted, h.received, h.published = s.At, s.Received, s.Published.Events
}

func (h *history) noteState(s *diagnose.Status) {
	change, state := entry{At: s.At, Severity: health.Warn, What: s.State}, s.State
	if s.Reason != nil && *s.Reason != s.State {
		state, change.Detail = state+" "+*s.Reason, health.Label(*s.Reason)
	}
	if state == h.state {
		return
	}
	if s.Ready || s.State == string(health.WaitingForSlot) {
		change.Severity = health.Pass
	} else if f := s.Unready(); f != nil && f.Code != health.Recovering {
		change.Severity, change.Detail = f.Severity, f.Cause
	}
	h.state, h.changes = state, append(h.changes[max(len(h.changes)-mostEntries+1, 0):], change)
}

func (h *history) read() ([]sample, []entry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.samples), slices.Clone(h.changes)
}

// The size of a chart's viewBox.
const chartWidth, chartHeight = 360, 80

// chart is one series as SVG paths.
type chart struct {
	Title, Now, Peak, Window string
	Line, Area               string
}

// newChart scales to the peak, but to no less than floor, so that noise stays flat.
func newChart(title string, samples []sample, now time.Time, value func(sample) float64, floor float64, format func(float64) string) chart {
	c := chart{Title: title, Now: "no data"}
	window, peak := shortestWindow, 0.0
	for _, s := range samples {
		if window = max(window, now.Sub(s.at)); value(s) > peak {
			peak = value(s)
		}
	}
	window = min(window, longestWindow)
	c.Peak, c.Window = format(peak), fmt.Sprintf("%.0f min ago", window.Minutes())
	var run []string // points without an interruption
	var first, last float64
	flush := func() {
		if len(run) > 0 {
			points := strings.Join(run, " ")
			c.Line += "M" + points + "h0"
			c.Area += fmt.Sprintf("M%.1f,%d %s %.1f,%dZ", first, chartHeight, points, last, chartHeight)
		}
		run = nil
	}
	for i, s := range samples {
		if math.IsNaN(value(s)) || i > 0 && s.at.Sub(samples[i-1].at) > 3*sampleInterval {
			flush()
		}
		if c.Now = "no data"; math.IsNaN(value(s)) {
			continue
		}
		if last = chartWidth * max(1-now.Sub(s.at).Seconds()/window.Seconds(), 0); len(run) == 0 {
			first = last
		}
		run = append(run, fmt.Sprintf("%.1f,%.1f", last, chartHeight-2-(chartHeight-8)*value(s)/max(peak, floor)))
		c.Now = format(value(s))
	}
	if flush(); c.Line == "" {
		c.Peak = "unknown"
	}
	return c
}
