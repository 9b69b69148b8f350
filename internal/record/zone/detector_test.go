package zone

import (
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/decoder"
)

func TestDetector(t *testing.T) {
	t.Parallel()
	type durations = []time.Duration
	const west, east = -5 * time.Hour, 5*time.Hour + 45*time.Minute
	repeat := func(d time.Duration) durations { return slices.Repeat(durations{d}, 10) }
	history := func(every time.Duration) (list durations) {
		for d := -24 * time.Hour; d < 0; d += every {
			list = append(list, d)
		}
		return list
	}
	for name, c := range map[string]struct {
		differences, want durations
		xid               func(row int) int
		pause             time.Duration // between two commits
	}{
		"west":                    {differences: repeat(west - time.Second), want: durations{west}},
		"east":                    {differences: repeat(east), want: durations{east}},
		"west after an import":    {differences: append(history(time.Minute), repeat(west)...), want: durations{west}},
		"a long transaction":      {differences: durations{west, west - time.Minute, west, west, west}, want: durations{west}},
		"UTC":                     {differences: repeat(-time.Second)},
		"backdated rows in UTC":   {differences: append(repeat(0), repeat(west)...), pause: time.Minute},
		"from UTC to the west":    {differences: append(repeat(0), repeat(west)...), pause: 10 * time.Minute, want: durations{west}},
		"from UTC to the east":    {differences: append(repeat(0), repeat(east)...), want: durations{east}},
		"slow UTC":                {differences: repeat(-15 * time.Minute)},
		"old rows":                {differences: repeat(-72 * time.Hour)},
		"a dense history":         {differences: history(time.Second)},
		"an hourly history":       {differences: history(time.Hour)},
		"one transaction":         {differences: repeat(west), xid: func(int) int { return 7 }},
		"one unknown transaction": {differences: repeat(west), xid: func(int) int { return 0 }},
	} {
		var got durations
		d := Detector{Tables: func() []string { return []string{"public.o"} }, Found: func(m Mismatch) { got = append(got, m.Offset) }}
		relation := &decoder.Relation{Columns: []decoder.Column{{Name: "at", TypeOID: pgtype.TimestampOID}, {Name: "note", TypeOID: pgtype.TextOID}}}
		committed := time.Date(2026, 7, 1, 12, 0, 0, 5000, time.UTC)
		for i, difference := range c.differences {
			committed = committed.Add(c.pause)
			value := decoder.Value{Kind: decoder.Text, Data: committed.Add(difference).AppendFormat(nil, time.DateTime+".999999")}
			xid := i + 1
			if c.xid != nil {
				xid = c.xid(i)
			}
			d.Observe(0, &decoder.Change{Relation: relation, New: []decoder.Value{value, value}}, uint32(xid), committed)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got offsets %v, want %v", name, got, c.want)
		}
	}
}
