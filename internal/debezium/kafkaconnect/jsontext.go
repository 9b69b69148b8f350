package kafkaconnect

import (
	"bytes"
	"math/bits"
	"unicode/utf8"
)

const upperHex = "0123456789ABCDEF"

// appendQuoted appends a string as Jackson writes it: everything below U+0020, the
// quote and the backslash are escaped, and so is what UTF-16 needs a surrogate
// for; all else is plain UTF-8. It stops early when dst is longer than limit, so
// the caller must discard such a result.
func appendQuoted[T string | []byte](dst []byte, text T, limit int) []byte {
	dst = append(dst, '"')
	start := 0
	for i := skipPlain(text, 0); i < len(text); i = skipPlain(text, i) {
		if len(dst) > limit {
			return dst
		}
		c := text[i]
		if c >= utf8.RuneSelf {
			r, n := decode(text[i:])
			if r <= 0xffff && n > 1 && (r < 0xd800 || r > 0xdfff) {
				i += n
				continue
			}
			dst = append(dst, text[start:i]...)
			switch {
			case n == 1: // not UTF-8
				dst = utf8.AppendRune(dst, utf8.RuneError)
			case r > 0xffff:
				dst = appendEscape(dst, 0xd800+uint16((r-0x10000)>>10))
				dst = appendEscape(dst, 0xdc00+uint16((r-0x10000)&0x3ff))
			default:
				dst = appendEscape(dst, uint16(r))
			}
			i += n
			start = i
			continue
		}
		dst = append(dst, text[start:i]...)
		switch c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		default:
			dst = appendControl(dst, c)
		}
		i++
		start = i
	}
	dst = append(dst, text[start:]...)
	return append(dst, '"')
}

// skipPlain returns the position of the next byte that is not ASCII or needs an escape, or
// the end. It tests eight bytes at a time: a subtraction sets the top bit of a byte that was
// smaller, and its borrow only affects bytes after that one.
func skipPlain[T string | []byte](text T, i int) int {
	const each = 0x0101010101010101
	for ; i+8 <= len(text); i += 8 {
		b := text[i : i+8]
		x := uint64(b[0]) | uint64(b[1])<<8 | uint64(b[2])<<16 | uint64(b[3])<<24 |
			uint64(b[4])<<32 | uint64(b[5])<<40 | uint64(b[6])<<48 | uint64(b[7])<<56
		if found := (x | ((x ^ '"'*each) - each) | ((x ^ '\\'*each) - each) | (x - ' '*each)) & (0x80 * each); found != 0 {
			return i + bits.TrailingZeros64(found)/8
		}
	}
	for i < len(text) && plainByte[text[i]] {
		i++
	}
	return i
}

// plainByte is true for the ASCII characters that need no escape.
var plainByte = func() (plain [256]bool) {
	for c := ' '; c < utf8.RuneSelf; c++ {
		plain[c] = c != '"' && c != '\\'
	}
	return plain
}()

// decode is utf8.DecodeRune which also knows unpaired surrogates.
func decode[T string | []byte](text T) (rune, int) {
	var b [utf8.UTFMax]byte
	n := copy(b[:], text)
	if u, ok := surrogate(b[:n]); ok {
		return rune(u), 3
	}
	return utf8.DecodeRune(b[:n])
}

// appendControl appends the escape of a control character, in its short form if it has one.
func appendControl(dst []byte, c byte) []byte {
	if i := bytes.IndexByte([]byte("\b\t\n\f\r"), c); i >= 0 {
		return append(dst, '\\', "btnfr"[i])
	}
	return appendEscape(dst, uint16(c))
}

func appendEscape(dst []byte, unit uint16) []byte {
	return append(dst, '\\', 'u', upperHex[unit>>12], upperHex[unit>>8&15], upperHex[unit>>4&15], upperHex[unit&15])
}

// QuoteChars appends a string as Jackson does when it writes characters, not bytes: nothing
// but quotes, backslashes and control characters is escaped.
func QuoteChars[T string | []byte](dst []byte, text T) []byte {
	dst = append(dst, '"')
	for i := range len(text) {
		switch c := text[i]; {
		case c == '"', c == '\\':
			dst = append(dst, '\\', c)
		case c >= 0x20:
			dst = append(dst, c)
		default:
			dst = appendControl(dst, c)
		}
	}
	return append(dst, '"')
}
