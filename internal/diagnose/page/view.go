package page

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/relay/health"
)

// mostRows bounds the quarantine's table and the list of findings.
const mostRows = 20

// view is what the page shows.
type view struct {
	diagnose.Report
	Name, Version string
	At            time.Time
	Unreachable   bool
	Outdated      bool // the tables need a migration, so their contents are unknown
	Maintenance   *checkpoint.Maintenance

	Received, Published string // rates; empty: this instance has no stream
	Charts              []chart
	Retained            retained
	Quarantine          *checkpoint.QuarantineSummary
	Gaps                []gap
	Instances           []diagnose.Replica
	Timeline            []entry

	flags problem.Flags
}

type retained struct {
	Size, Limit string
	Percent     string // empty: there is no limit
	Severity    health.Severity
}

type gap struct {
	ID             int64
	Reason, Extent string
}

func (p *Page) newView(f *diagnose.Facts) *view {
	samples, changes := p.history.read()
	var received, published string
	if n := len(samples); f.Relay != nil && f.Relay.Slot.Streaming && n > 0 && !math.IsNaN(samples[n-1].published) {
		received = words.Rate(samples[n-1].received)
		published = words.Rate(samples[n-1].published)
		f = withRate(f, samples[n-1].published)
	}
	v := &view{
		Report: diagnose.Diagnose(f), Name: f.Name, Version: p.version, At: time.Now(), Unreachable: f.Unreachable != nil, Maintenance: f.Maintenance,
		Received: received, Published: published, Outdated: f.Schema.Outdated(), Retained: retainedOf(f), Instances: f.Replicas(), flags: p.flags,
	}
	v.Findings = slices.Concat(v.Findings[:min(len(v.Findings), mostRows)], v.Notes)
	v.Charts = []chart{
		newChart("Throughput", samples, v.At, func(s sample) float64 { return s.published }, 1, words.Rate),
		newChart("Lag", samples, v.At, func(s sample) float64 { return s.lag }, 1, lagText),
	}
	if q := f.Quarantine; q != nil && q.Events > 0 {
		v.Quarantine = new(*q)
		v.Quarantine.Reasons = nil
		groups := diagnose.GroupQuarantine(q)
		for _, group := range groups[:min(len(groups), mostRows)] {
			if group.Topics != nil {
				group.Topic += fmt.Sprintf(" and %d more topics", group.TopicCount-1)
			}
			v.Quarantine.Reasons = append(v.Quarantine.Reasons, group.QuarantineReason)
		}
	}
	for _, g := range f.Gaps {
		v.Gaps = append(v.Gaps, gap{g.ID, g.Reason, f.GapExtent(g)})
	}
	v.Timeline = changes
	for _, op := range f.Operations {
		detail := "by " + op.Operator
		if op.Reason != "" {
			detail += ": " + op.Reason
		}
		v.Timeline = append(v.Timeline, entry{At: op.At, What: op.Command, Detail: detail})
	}
	slices.SortStableFunc(v.Timeline, func(a, b entry) int { return b.At.Compare(a.At) })
	v.Timeline = v.Timeline[:min(len(v.Timeline), mostEntries)]
	return v
}

// withRate returns a copy of the facts in which the page's rate replaces the relay's, which has a longer window.
func withRate(f *diagnose.Facts, published float64) *diagnose.Facts {
	f = new(*f)
	f.Relay = new(*f.Relay)
	f.Relay.Published.PerSecond = published
	return f
}

func lagText(seconds float64) string {
	switch {
	case seconds < 1:
		return fmt.Sprintf("%.0f ms", 1000*seconds)
	case seconds < 60:
		return fmt.Sprintf("%.1f s", seconds)
	}
	return words.Age(time.Duration(seconds) * time.Second)
}

func retainedOf(f *diagnose.Facts) retained {
	if f.Slot == nil || f.Slot.RetainedBytes == nil {
		return retained{Size: "none"}
	}
	r := retained{Size: words.Size(f.Slot.RetainedBytes), Severity: health.Pass}
	switch f.WAL.Limit {
	case "":
		return r
	case "slot":
		r.Limit = "max_slot_wal_keep_size is " + words.Size(f.Slot.LimitBytes)
	default:
		r.Limit = "the limit is guard.wal_budget"
	}
	if r.Percent = fmt.Sprintf("%.1f", 100*f.WAL.Share); f.WAL.Stage >= guard.Urgent {
		r.Severity = health.Fail
	} else if f.WAL.Stage > guard.Calm {
		r.Severity = health.Warn
	}
	return r
}
