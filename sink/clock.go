package sink

import (
	"math"
	"regexp"
	"strconv"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/client"
)

// A record's time is the commit's, or that of sending: PostgreSQL's clock or this machine's. A
// broker refuses what is in its own future. One wrong clock would stop all events, so the time of
// such a record becomes the broker's. A time that the application has chosen stays.

// clock is a broker's, once it has refused a time. It may be set right at any time, so it is soon read
// again: that costs a refused request.
type clock struct {
	at     time.Time // when it was read; zero: never
	millis int64
}

const (
	clockUsed  = time.Minute // how long records get the time of a clock that was read
	clockShown = time.Hour   // how long Status compares it with ours
)

// now is this machine's time if the broker's was not read in the last while. The same holds after this machine's
// clock was set, or the machine was suspended: then the sink does not know how much time has passed.
func (c *clock) now(last time.Duration) (now time.Time, known bool) {
	now = time.Now()
	passed := now.Sub(c.at)
	if c.at.IsZero() || passed > last || (now.Round(0).Sub(c.at.Round(0))-passed).Abs() > frozenAfter {
		return now, false
	}
	return time.UnixMilli(c.millis).Add(passed), true
}

// wrongClock is the refusal of a timestamp that the application has not chosen. The records have
// got another one.
var wrongClock = client.Verdict{Class: client.Passing, Reason: "wrong_clock",
	Hint: problem.Do("the records are sent with the broker's time instead; %q shows which clock is wrong", walpost.Status)}

// retime gives the records of a refused batch the broker's time, where theirs is in its future. It is
// false where there is none, or the application has chosen the time. The mutex is held.
func (b *broker) retime(l *lane, refused *batch, detail string, limiter *logLimiter) bool {
	at := time.Now()
	now, latest := readClock(detail, at.UnixMilli())
	ahead := int64(0)
	c := l.queue.first()
	for range refused.n {
		m, _ := c.next()
		if m.dated || m.millis <= latest {
			continue
		}
		ahead = max(ahead, m.millis-now)
		m.millis = now
		c.retime(m)
	}
	if ahead == 0 {
		return false
	}
	level := zapcore.DebugLevel
	if _, told := b.clock.now(clockShown); !told {
		level = limiter.level(wrongClock.Reason, zapcore.WarnLevel)
	}
	b.clock = clock{at, now}
	limiter.logger.Log(level, "event timestamps are ahead of a broker's clock; using the broker's time",
		zap.Int32("broker", b.id), zap.Duration("events_ahead", time.Duration(ahead)*time.Millisecond),
		zap.Duration("this_machine_ahead", time.Duration(at.UnixMilli()-now)*time.Millisecond),
		zap.Stringer("hint", problem.Do("%q shows which clock is wrong", walpost.Status)))
	return true
}

var allowedTimes = regexp.MustCompile(`\[(-?\d+), (-?\d+)\]`)

// readClock reads the broker's time, and the latest that it takes, out of its refusal. That names
// the times between which a record may be: its own, less message.timestamp.before.max.ms, and
// more message.timestamp.after.max.ms. Mostly the first is the largest number, for no limit. Where
// the text does not tell, our own time is taken, as far as the broker allows it.
func readClock(refusal string, ours int64) (now, latest int64) {
	found := allowedTimes.FindStringSubmatch(refusal)
	if found == nil {
		return ours, ours
	}
	earliest, _ := strconv.ParseInt(found[1], 10, 64)
	latest, _ = strconv.ParseInt(found[2], 10, 64)
	if latest < 0 { // there is no limit, and the broker's sum has overflowed
		latest = math.MaxInt64
	}
	if now = ours; earliest < 0 {
		now = earliest + math.MaxInt64
	}
	return min(max(now, earliest), latest), latest
}
