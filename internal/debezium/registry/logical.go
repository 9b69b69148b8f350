package registry

import (
	"encoding/binary"
	"strconv"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

const (
	// gregorian is the first day of the calendar that Java uses from then on.
	gregorian = -141427
	epochDay  = 2440588 // as a Julian day number
)

// protoLogical appends the message of a decimal or a time.
func protoLogical(out []byte, s *kafkaconnect.Schema, v kafkaconnect.Value) []byte {
	field := func(number uint64, value int64) {
		if value != 0 {
			out = binary.AppendUvarint(binary.AppendUvarint(out, number<<3), uint64(value)) // a varint
		}
	}
	switch s.Name {
	case kafkaconnect.NameDecimal:
		unscaled := v.Bytes
		out = binary.AppendUvarint(binary.AppendUvarint(out, 1<<3|wireLength), uint64(len(unscaled)))
		out = append(out, unscaled...)
		field(2, int64(digits(unscaled)))
		for _, p := range s.Parameters {
			if p.Name == "scale" {
				scale, _ := strconv.ParseInt(p.Value, 10, 32)
				field(3, scale)
			}
		}
	case kafkaconnect.NameDate:
		year, month, day := date(v.Int)
		field(1, year)
		field(2, month)
		field(3, day)
	case kafkaconnect.NameTime:
		seconds := v.Int / 1000
		field(1, seconds/3600%24)
		field(2, seconds/60%60)
		field(3, seconds%60)
		field(4, v.Int%1000*1e6)
	case kafkaconnect.NameTimestamp:
		seconds, millis := v.Int/1000, v.Int%1000
		if millis < 0 {
			seconds, millis = seconds-1, millis+1000
		}
		field(1, seconds)
		field(2, millis*1e6)
	}
	return out
}

// digits of an unscaled decimal, in two's complement; zero has one.
func digits(unscaled []byte) int {
	n := kafkaconnect.TwosComplement(unscaled)
	return len(n.Abs(n).String())
}

// date gives a day as Java's calendar does, which was Julian until 1582 and counts the
// years before Christ from 1.
func date(day int64) (year, month, dayOfMonth int64) {
	n := day + epochDay
	var century int64
	c := n + 32082
	if day >= gregorian {
		a := n + 32044
		century = (4*a + 3) / 146097
		c = a - 146097*century/4
	}
	d := (4*c + 3) / 1461
	e := c - 1461*d/4
	m := (5*e + 2) / 153
	year = 100*century + d - 4800 + m/10
	if year <= 0 {
		year = 1 - year
	}
	return year, m + 3 - 12*(m/10), e - (153*m+2)/5 + 1
}
