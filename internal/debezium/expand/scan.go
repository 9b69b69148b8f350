package expand

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"
	"strconv"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// The scanner leaves larger documents to the parser. That bounds the memory that it
// keeps, and keeps it far from the limits on depth and string length.
const (
	maxScanBytes  = 1 << 20
	maxScanValues = 1 << 14
	maxScanDepth  = 64
	maxSignature  = 64 << 10
)

// giveUp is returned in place of a position when the document is left to the parser.
const giveUp = -1

// closing ends an object or an array in a signature. It is neither a kind nor a quote.
const closing = 0xff

// span is a range of bytes.
type span struct{ from, to int32 }

// token is a JSON value. The tokens of its members or elements follow it.
type token struct {
	kind    kind
	escaped bool  // text is a range of scanner.unescaped, not of the document
	size    int32 // members or elements
	nested  int32 // tokens inside it, at all depths
	name    span
	text    span
	integer int64 // boolean as 0 or 1
	double  float64
}

// scanner reads a document in one pass, into buffers that it reuses.
//
// It also writes the document's signature: its names and kinds without the values, and
// without array elements that repeat an earlier one's signature. Documents with the same
// signature have the same schema.
type scanner struct {
	text      []byte
	tokens    []token
	signature []byte
	unescaped []byte
	elements  []int // where the signatures of the open arrays' elements begin
	// window is how many earlier elements a new one is compared with. With 1, the
	// signature also tells which element is the last.
	window int

	values []kafkaconnect.Value // see list
	listed int                  // values of this document
}

// scan reports whether text begins with a valid object that is within the scanner's limits.
func (s *scanner) scan(text []byte) bool {
	if len(text) == 0 || text[0] != '{' || len(text) > maxScanBytes {
		return false
	}
	s.text, s.tokens, s.signature, s.unescaped, s.elements = text, s.tokens[:0], s.signature[:0], s.unescaped[:0], s.elements[:0]
	return s.value(0, 0, span{}) != giveUp && len(s.signature) <= maxSignature
}

// value reads the value at a position and returns the position after it.
func (s *scanner) value(at, depth int, name span) int {
	c, at := peek(s.text, at)
	index := len(s.tokens)
	if index == maxScanValues || depth > maxScanDepth {
		return giveUp
	}
	s.tokens = append(s.tokens, token{})
	t := &s.tokens[index]
	t.name = name
	switch c {
	case '{':
		t.kind = object
		return s.object(at+1, depth+1, index)
	case '[':
		t.kind = array
		return s.array(at+1, depth+1, index)
	case '"':
		t.kind, at = text, s.string(at+1, t)
	case 't':
		t.kind, t.integer, at = boolean, 1, s.word(at, "true")
	case 'f':
		t.kind, at = boolean, s.word(at, "false")
	case 'n':
		t.kind, at = null, s.word(at, "null")
	default:
		at = s.number(at, t)
	}
	s.signature = append(s.signature, byte(t.kind))
	return at
}

func (s *scanner) object(at, depth, index int) int {
	s.signature = append(s.signature, byte(object))
	c, at := peek(s.text, at)
	if c == '}' {
		return s.close(at, index, 0)
	}
	for size := 1; c == '"'; size++ {
		end := plainUntil(s.text, at+1)
		if end == len(s.text) || s.text[end] != '"' {
			return giveUp // names with escapes are rare
		}
		name := span{int32(at + 1), int32(end)}
		s.signature = append(s.signature, s.text[at:end+1]...)
		if c, at = peek(s.text, end+1); c != ':' {
			return giveUp
		}
		if at = s.value(at+1, depth, name); at == giveUp {
			return giveUp
		}
		switch c, at = peek(s.text, at); c {
		case '}':
			return s.close(at, index, size)
		case ',':
			c, at = peek(s.text, at+1)
		default:
			return giveUp
		}
	}
	return giveUp
}

func (s *scanner) array(at, depth, index int) int {
	s.signature = append(s.signature, byte(array))
	c, at := peek(s.text, at)
	if c == ']' {
		return s.close(at, index, 0)
	}
	first := len(s.elements)
	for size := 1; ; size++ {
		start := len(s.signature)
		if at = s.value(at, depth, span{}); at == giveUp {
			return giveUp
		}
		if s.repeats(start, first) {
			s.signature = s.signature[:start]
		} else {
			s.elements = append(s.elements, start)
		}
		switch c, at = peek(s.text, at); c {
		case ']':
			s.elements = s.elements[:first]
			return s.close(at, index, size)
		case ',':
			at++
		default:
			return giveUp
		}
	}
}

// repeats reports whether the signature from start on is that of an earlier element of the
// array. No signature is a prefix of another, so a matching beginning is enough.
func (s *scanner) repeats(start, first int) bool {
	for _, earlier := range s.elements[max(first, len(s.elements)-s.window):] {
		if bytes.HasPrefix(s.signature[earlier:start], s.signature[start:]) {
			return true
		}
	}
	return false
}

// close completes the token of an object or an array whose closing bracket is at a position.
func (s *scanner) close(at, index, size int) int {
	t := &s.tokens[index]
	t.size, t.nested = int32(size), int32(len(s.tokens)-index-1)
	s.signature = append(s.signature, closing)
	return at + 1
}

func (s *scanner) word(at int, word string) int {
	if end := at + len(word); end <= len(s.text) && string(s.text[at:end]) == word {
		return end
	}
	return giveUp
}

// string reads a string from after its opening quote.
func (s *scanner) string(at int, t *token) int {
	end := plainUntil(s.text, at)
	if end < len(s.text) && s.text[end] == '"' {
		t.text = span{int32(at), int32(end)}
		return end + 1
	}
	// Strings only shrink when they are unescaped, so the first one makes room for all.
	start := len(s.unescaped)
	if start == 0 && cap(s.unescaped) < len(s.text) {
		s.unescaped = make([]byte, 0, min(2*len(s.text), maxScanBytes))
	}
	p := parser{text: s.text, at: end}
	out, err := p.escaped(append(s.unescaped[start:], s.text[at:end]...))
	if err != nil {
		return giveUp
	}
	s.unescaped = s.unescaped[:start+len(out)]
	t.escaped, t.text = true, span{int32(start), int32(len(s.unescaped))}
	return p.at
}

// powers of ten by which a number of up to 15 digits is divided. Both are exact in a
// double, so the quotient is correctly rounded.
var powers = [...]float64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14}

func (s *scanner) number(start int, t *token) int {
	text, at := s.text, start
	negative := at < len(text) && text[at] == '-'
	if negative {
		at++
	}
	n, end := accumulate(text, at, 0)
	whole, fraction := end-at, 0
	if whole == 0 || whole > 1 && text[at] == '0' {
		return giveUp
	}
	if end < len(text) && text[end] == '.' {
		at = end + 1
		if n, end = accumulate(text, at, n); end == at {
			return giveUp
		}
		fraction = end - at
	}
	switch exponent := end < len(text) && text[end]|0x20 == 'e'; {
	case exponent, fraction > 0 && whole+fraction > len(powers):
		return s.longDouble(start, end, t)
	case fraction > 0:
		if t.kind, t.double = double, float64(n)/powers[fraction]; negative {
			t.double = -t.double
		}
	case whole > 19 || n > math.MaxInt64: // 19 digits cannot overflow n
		return giveUp
	default:
		if t.kind, t.integer = integer, int64(n); negative {
			t.integer = -t.integer
		}
		if t.integer != int64(int32(t.integer)) {
			t.kind = long
		}
	}
	return end
}

// longDouble reads a number with an exponent or many digits, whose mantissa ends at end.
func (s *scanner) longDouble(start, end int, t *token) int {
	if end < len(s.text) && s.text[end]|0x20 == 'e' {
		if end++; end < len(s.text) && (s.text[end] == '+' || s.text[end] == '-') {
			end++
		}
		_, end = accumulate(s.text, end, 0)
	}
	if end-start > maxNumber {
		return giveUp
	}
	f, err := strconv.ParseFloat(string(s.text[start:end]), 64)
	if err != nil {
		return giveUp
	}
	t.kind, t.double = double, f
	return end
}

// accumulate appends a run of digits to n, and returns the position after them.
func accumulate(text []byte, at int, n uint64) (uint64, int) {
	for ; at < len(text) && text[at]-'0' <= 9; at++ {
		n = n*10 + uint64(text[at]-'0')
	}
	return n, at
}

// peek skips white space, and returns the next byte, or 0 at the end, with its position.
func peek(text []byte, at int) (byte, int) {
	for ; at < len(text); at++ {
		if c := text[at]; c > ' ' || c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c, at
		}
	}
	return 0, at
}

// plainUntil returns the position of the next quote, backslash or control character, or the
// end. It tests eight bytes at a time: a subtraction sets the top bit of a byte that was
// smaller, and its borrow only affects bytes after that one.
func plainUntil(text []byte, at int) int {
	const each = 0x0101010101010101
	for ; at+8 <= len(text); at += 8 {
		x := binary.LittleEndian.Uint64(text[at:])
		if found := (((x ^ '"'*each) - each) | ((x ^ '\\'*each) - each) | (x - ' '*each)) &^ x & (0x80 * each); found != 0 {
			return at + bits.TrailingZeros64(found)/8
		}
	}
	for at < len(text) && text[at] >= ' ' && text[at] != '"' && text[at] != '\\' {
		at++
	}
	return at
}
