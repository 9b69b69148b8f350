package column

import (
	"slices"
	"strings"
)

type decimalMode uint8

const (
	decimalPrecise decimalMode = iota
	decimalDouble
	decimalString
)

type timeMode uint8

const (
	timeAdaptive timeMode = iota
	timeAdaptiveMicros
	timeISO
	timeConnect
	timeMicros
	timeNanos
	timeStructured
)

type binaryMode uint8

const (
	binaryBytes binaryMode = iota
	binaryBase64
	binaryBase64URL
	binaryHex
)

type failureMode uint8

const (
	failureWarn failureMode = iota
	failureFail
	failureSkip
)

// modes are Modes as numbers.
type modes struct {
	shortTime   bool
	decimal     decimalMode
	time        timeMode
	binary      binaryMode
	failure     failureMode
	hstoreMap   bool
	intervalISO bool
	unknown     bool
	money       int

	wholeLiterals, exactTimeArrays, stringArrays bool
}

func (m Modes) parse() (modes, error) {
	p := modes{unknown: m.IncludeUnknown, money: m.MoneyDigits, shortTime: m.ShortTime}
	p.wholeLiterals, p.exactTimeArrays, p.stringArrays = m.WholeLiterals, m.ExactTimeArrays, m.StringArrays
	var hstore, interval uint8
	for _, mode := range []struct {
		name, value string
		to          *uint8
		known       []string // the first is the default
	}{
		{"decimal.handling.mode", m.Decimal, (*uint8)(&p.decimal), []string{"precise", "double", "string"}},
		{"time.precision.mode", m.Time, (*uint8)(&p.time), []string{"adaptive", "adaptive_time_microseconds", "isostring", "connect", "microseconds", "nanoseconds", "structured"}},
		{"binary.handling.mode", m.Binary, (*uint8)(&p.binary), []string{"bytes", "base64", "base64-url-safe", "hex"}},
		{"event.converting.failure.handling.mode", m.Failure, (*uint8)(&p.failure), []string{"warn", "fail", "skip"}},
		{"hstore.handling.mode", m.HStore, &hstore, []string{"json", "map"}},
		{"interval.handling.mode", m.Interval, &interval, []string{"numeric", "string"}},
	} {
		if mode.value == "" {
			continue
		}
		i := slices.IndexFunc(mode.known, func(name string) bool { return strings.EqualFold(strings.TrimSpace(mode.value), name) })
		if i < 0 {
			return p, &ModeError{Name: mode.name, Value: mode.value, hint: "one of " + strings.Join(mode.known, ", ")}
		}
		*mode.to = uint8(i)
	}
	p.hstoreMap, p.intervalISO = hstore == 1, interval == 1
	return p, nil
}
