package transform

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
)

// dateFormat is java.text.SimpleDateFormat in UTC and the English locale, with the
// letters that are in use.
type dateFormat struct {
	pattern string
	parts   []datePart
}

// datePart is a letter that is repeated, or literal text.
type datePart struct {
	letter byte // 0: text
	count  int
	text   string
	abuts  bool // the next part is a number as well, so that this one has a fixed width
}

// The letters, and whether what they stand for is a number.
const (
	numberLetters = "yMdHhkKmsSDu"
	otherLetters  = "aEZXz"
)

func newDateFormat(option, pattern string) (*dateFormat, error) {
	f := &dateFormat{pattern: pattern}
	literal := func(text string) {
		if n := len(f.parts); n > 0 && f.parts[n-1].letter == 0 {
			f.parts[n-1].text += text
			return
		}
		f.parts = append(f.parts, datePart{text: text})
	}
	for i := 0; i < len(pattern); {
		c := pattern[i]
		switch {
		case c == '\'':
			end := i + 1
			var b strings.Builder
			for ; end < len(pattern); end++ {
				if pattern[end] != '\'' {
					b.WriteByte(pattern[end])
				} else if end+1 < len(pattern) && pattern[end+1] == '\'' {
					b.WriteByte('\'')
					end++
				} else {
					break
				}
			}
			if end >= len(pattern) {
				return nil, &Error{Option: option, Err: problem.New("a quote is not closed, which Java does not accept", "close it, or write '' for a quote")}
			}
			if end == i+1 {
				b.WriteByte('\'')
			}
			literal(b.String())
			i = end + 1
		case c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z':
			n := 1
			for i+n < len(pattern) && pattern[i+n] == c {
				n++
			}
			if !strings.Contains(numberLetters+otherLetters, string(c)) {
				return nil, &Error{Option: option, Err: problem.New(fmt.Sprintf("walpost does not support the letter %c in Java date patterns", c),
					"use the letters "+numberLetters+otherLetters)}
			}
			f.parts = append(f.parts, datePart{letter: c, count: n})
			i += n
		default:
			literal(string(c))
			i++
		}
	}
	for i := range f.parts[:max(len(f.parts)-1, 0)] {
		f.parts[i].abuts = f.parts[i].isNumber() && f.parts[i+1].isNumber()
	}
	return f, nil
}

func (p *datePart) isNumber() bool {
	return p.letter != 0 && strings.IndexByte(numberLetters, p.letter) >= 0 && !(p.letter == 'M' && p.count > 2)
}

// append writes a time.
func (f *dateFormat) append(b []byte, ms int64) []byte {
	t := time.UnixMilli(ms).UTC()
	for i := range f.parts {
		b = f.parts[i].append(b, t)
	}
	return b
}

func (p *datePart) append(b []byte, t time.Time) []byte {
	padded := func(n int) []byte { return appendPadded(b, n, p.count) }
	hour := t.Hour()
	switch p.letter {
	case 0:
		return append(b, p.text...)
	case 'y':
		if p.count == 2 {
			return appendPadded(b, t.Year()%100, 2)
		}
		return padded(t.Year())
	case 'M':
		switch {
		case p.count == 3:
			return append(b, t.Month().String()[:3]...)
		case p.count > 3:
			return append(b, t.Month().String()...)
		}
		return padded(int(t.Month()))
	case 'd':
		return padded(t.Day())
	case 'D':
		return padded(t.YearDay())
	case 'u':
		return padded((int(t.Weekday())+6)%7 + 1)
	case 'H':
		return padded(hour)
	case 'k':
		return padded((hour+23)%24 + 1)
	case 'K':
		return padded(hour % 12)
	case 'h':
		return padded((hour+11)%12 + 1)
	case 'm':
		return padded(t.Minute())
	case 's':
		return padded(t.Second())
	case 'S':
		return padded(t.Nanosecond() / nanosPerMilli)
	case 'a':
		return t.AppendFormat(b, "PM")
	case 'E':
		if p.count > 3 {
			return append(b, t.Weekday().String()...)
		}
		return append(b, t.Weekday().String()[:3]...)
	case 'Z':
		return append(b, "+0000"...)
	case 'X':
		return append(b, 'Z')
	}
	if p.count > 3 {
		return append(b, "Coordinated Universal Time"...)
	}
	return append(b, "UTC"...)
}

// appendPadded appends n with leading zeros, as %0*d does.
func appendPadded(b []byte, n, width int) []byte {
	if n < 0 {
		b, n, width = append(b, '-'), -n, width-1
	}
	for rest := n / 10; rest > 0; rest /= 10 {
		width--
	}
	for ; width > 1; width-- {
		b = append(b, '0')
	}
	return strconv.AppendInt(b, int64(n), 10)
}

// parse reads a time. What follows the pattern is ignored, and parts that are out of
// bounds roll over, as in Java.
func (f *dateFormat) parse(text string) (int64, error) {
	at := map[byte]int{'y': 1970, 'M': 1, 'd': 1}
	rest, offset, pm := text, 0, -1
	fail := func() (int64, error) {
		return 0, errors.New("the value does not match the format " + f.pattern)
	}
	for i := range f.parts {
		p := &f.parts[i]
		ok := true
		switch {
		case p.letter == 0:
			rest, ok = strings.CutPrefix(rest, p.text)
		case p.isNumber():
			var n int
			if n, rest, ok = p.number(rest); p.letter == 'y' && p.count == 2 {
				return 0, errors.New("walpost does not support two-digit years")
			}
			at[p.letter] = n
		case p.letter == 'M':
			at['M'], rest, ok = cutMonth(rest)
		case p.letter == 'E':
			rest, ok = cutDay(rest)
		case p.letter == 'a':
			if ok = len(rest) >= 2 && strings.EqualFold(rest[1:2], "M"); ok {
				pm, rest = 0, strings.ToUpper(rest[:1])+rest[1:]
				if rest[0] == 'P' {
					pm = 12
				}
				rest = rest[2:]
			}
		default:
			offset, rest, ok = cutZone(rest)
		}
		if !ok {
			return fail()
		}
	}
	hour := at['H']
	for letter, base := range map[byte]int{'k': 24, 'h': 12, 'K': 12} {
		if n, set := at[letter]; set {
			hour = n % base
		}
	}
	if pm > 0 {
		hour += pm
	}
	day := at['d']
	if n, set := at['D']; set {
		at['M'], day = 1, n
	}
	t := time.Date(at['y'], time.Month(at['M']), day, hour, at['m'], at['s'], 0, time.UTC)
	return t.UnixMilli() + int64(at['S']) - int64(offset)*1000, nil
}

// number reads digits: all there are, unless another number follows at once.
func (p *datePart) number(text string) (n int, rest string, ok bool) {
	text = strings.TrimLeft(text, " \t")
	end := 0
	for end < len(text) && end < 9 && text[end] >= '0' && text[end] <= '9' && (!p.abuts || end < p.count) {
		end++
	}
	n, err := strconv.Atoi(text[:end])
	return n, text[end:], err == nil
}

func cutMonth(text string) (int, string, bool) {
	for m := time.January; m <= time.December; m++ {
		for _, name := range []string{m.String(), m.String()[:3]} {
			if len(text) >= len(name) && strings.EqualFold(text[:len(name)], name) {
				return int(m), text[len(name):], true
			}
		}
	}
	return 0, text, false
}

func cutDay(text string) (string, bool) {
	for d := time.Sunday; d <= time.Saturday; d++ {
		for _, name := range []string{d.String(), d.String()[:3]} {
			if len(text) >= len(name) && strings.EqualFold(text[:len(name)], name) {
				return text[len(name):], true
			}
		}
	}
	return text, false
}

// cutZone reads Z, UTC, GMT, and offsets with or without a colon; in seconds.
func cutZone(text string) (int, string, bool) {
	for _, name := range []string{"UTC", "GMT", "Z"} {
		if rest, ok := strings.CutPrefix(text, name); ok {
			return 0, rest, true
		}
	}
	if len(text) < 3 || text[0] != '+' && text[0] != '-' {
		return 0, text, false
	}
	hours, err := strconv.Atoi(text[1:3])
	rest := text[3:]
	minutes := 0
	if tail := strings.TrimPrefix(rest, ":"); err == nil && len(tail) >= 2 {
		if n, wrong := strconv.Atoi(tail[:2]); wrong == nil {
			minutes, rest = n, tail[2:]
		}
	}
	seconds := hours*3600 + minutes*60
	if text[0] == '-' {
		seconds = -seconds
	}
	return seconds, rest, err == nil
}
