package zone

import (
	"cmp"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/decoder"
)

const (
	// MaxBehind and maxAhead bound the offsets of all time zones, which are multiples of step.
	MaxBehind = 12 * time.Hour
	maxAhead  = 14 * time.Hour
	step      = 15 * time.Minute
	// tolerance allows for a transaction's duration and the writer's clock.
	tolerance = 15 * time.Second
	// quorum is the score at which a streak is a mismatch.
	quorum = 3
	// trustFor is how long after a correct UTC value older values count as an import, and not as a zone.
	trustFor = time.Hour
)

// Detector compares inserted timestamps with their commit times. It is for one goroutine.
type Detector struct {
	// Tables returns the names of the outbox tables, by their numbers.
	Tables func() []string
	// Found is called at most once for each column, and must not block.
	Found func(Mismatch)

	streaks map[columnKey]*streak
}

type columnKey struct {
	table uint32
	name  string
}

// streak is a series of transactions whose timestamps are nearest to the same offset. Those that match the offset raise
// the score, and the others lower it, so an import whose times merely drift past an offset does not count.
type streak struct {
	offset time.Duration
	score  int
	xid    uint32    // of the last transaction
	value  time.Time // its timestamp
	agreed time.Time // the last commit whose timestamp was correct in UTC
}

// Observe examines an inserted row. If xid is zero, consecutive rows with the same timestamp count as one transaction.
func (d *Detector) Observe(table uint32, c *decoder.Change, xid uint32, committed time.Time) {
	for i := range c.New {
		column := &c.Relation.Columns[i]
		if cmp.Or(column.BaseOID, column.TypeOID) != pgtype.TimestampOID || c.New[i].Kind != decoder.Text {
			continue
		}
		s := d.streakOf(columnKey{table, column.Name})
		if s.score == quorum || xid != 0 && xid == s.xid {
			continue
		}
		value, err := time.Parse(time.DateTime, string(c.New[i].Data))
		if err != nil || xid == 0 && value.Equal(s.value) {
			continue
		}
		s.xid = xid
		s.value = value
		s.add(value.Sub(committed), committed)
		if s.score == quorum {
			d.Found(Mismatch{Table: d.Tables()[table], Column: column.Name, Offset: s.offset})
		}
	}
}

func (d *Detector) streakOf(key columnKey) *streak {
	if s := d.streaks[key]; s != nil {
		return s
	}
	if d.streaks == nil {
		d.streaks = make(map[columnKey]*streak)
	}
	d.streaks[key] = &streak{}
	return d.streaks[key]
}

// add scores the difference between a timestamp and its commit time.
func (s *streak) add(difference time.Duration, committed time.Time) {
	if difference.Abs() <= tolerance {
		s.agreed = committed
	} else if difference < 0 && committed.Sub(s.agreed) < trustFor {
		return
	}
	offset := difference.Round(step)
	if offset != s.offset {
		s.offset = offset
		s.score = 0
	}
	isZone := offset.Abs() >= time.Hour && offset >= -MaxBehind && offset <= maxAhead
	if isZone && (difference-offset).Abs() <= tolerance {
		s.score++
	} else {
		s.score--
	}
}
