package guard

import (
	"time"

	"github.com/walpost/walpost/slot"
)

// Watch judges again and again, and knows by that how fast the WAL grows.
type Watch struct {
	Budget int64

	samples []sample
	stage   Stage
}

type sample struct {
	at                       time.Time
	wal, confirmed, retained int64
	others                   int64
}

const (
	// standing is how long a slot may not move, although it lags, before it counts as
	// stuck: from then on it grows with the WAL.
	standing = time.Minute
	// spans are the times over which a rate is taken; the largest counts.
	short, long = 5 * time.Minute, time.Hour
)

// Look takes what was seen, and judges.
func (w *Watch) Look(at time.Time, i *slot.Info) Verdict {
	if i.RetainedBytes != nil && i.ConfirmedFlushLSN != nil {
		for len(w.samples) > 0 && at.Sub(w.samples[0].at) > long {
			w.samples = w.samples[1:]
		}
		w.samples = append(w.samples, sample{at, int64(i.CurrentLSN), int64(*i.ConfirmedFlushLSN), *i.RetainedBytes, others(i)[0].Bytes})
	}
	rate, others := w.rate(at)
	v := Judge(Input{Slot: i, Budget: w.Budget, Rate: rate, Others: others, Before: w.stage})
	w.stage = v.Stage
	return v
}

func (w *Watch) rate(now time.Time) (rate, others float64) {
	if len(w.samples) < 2 {
		return 0, 0
	}
	last := w.samples[len(w.samples)-1]
	stuck := false
	for i := len(w.samples) - 1; i >= 0 && w.samples[i].confirmed == last.confirmed; i-- {
		stuck = now.Sub(w.samples[i].at) >= standing && last.wal > last.confirmed
	}
	for _, span := range [...]time.Duration{short, long} {
		for _, s := range w.samples[:len(w.samples)-1] {
			took := last.at.Sub(s.at)
			if took > span || took <= 0 {
				continue
			}
			grown := last.retained - s.retained
			if stuck {
				grown = last.wal - s.wal
			}
			rate, others = max(rate, float64(grown)/took.Seconds()), max(others, float64(last.others-s.others)/took.Seconds())
			break // the oldest of the span
		}
	}
	return rate, others
}

// Since gives the rate when no relay is running, from the last relay's position and the time at
// which it was saved. While a relay makes progress, its position never lags the WAL far.
func Since(i *slot.Info, position uint64, saved time.Time) float64 {
	const near = 8 << 20
	took := i.ServerTime.Sub(saved)
	behind := int64(i.CurrentLSN) - int64(position)
	if position == 0 || saved.IsZero() || took < standing || i.LagBytes == nil || *i.LagBytes < near || behind < near {
		return 0
	}
	return float64(behind) / took.Seconds()
}
