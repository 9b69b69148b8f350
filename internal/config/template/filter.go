package template

import (
	"bytes"
	"unicode"
	"unicode/utf8"
)

// Filter rewrites the value of a placeholder. Topic names depend on the results, so those must never change.
type Filter uint8

// The filters, with their results for Billing::LineItem.
const (
	Lower Filter = iota // billing::lineitem
	Snake               // billing_line_item
	Kebab               // billing-line-item
	Last                // LineItem
	Safe                // Billing__LineItem
)

var filterNames = []string{"lower", "snake", "kebab", "last", "safe"}

// Apply replaces buf[from:] with the result of the part's filters. It works in the buffer's spare capacity.
func (p *Part) Apply(buf []byte, from int) []byte {
	for _, f := range p.Filters {
		end := len(buf)
		buf = f.appendResult(buf, buf[from:])
		buf = append(buf[:from], buf[end:]...)
	}
	return buf
}

func (f Filter) appendResult(buf, value []byte) []byte {
	switch f {
	case Snake:
		return appendWords(buf, value, '_')
	case Kebab:
		return appendWords(buf, value, '-')
	case Last:
		if end := bytes.IndexAny(value, ",`[<"); end > 0 { // type arguments, or the assembly of a .NET type
			value = value[:end]
		}
		return append(buf, value[bytes.LastIndexAny(value, `.:\/$+`)+1:]...)
	}
	for len(value) > 0 {
		r, size := utf8.DecodeRune(value)
		if f == Lower {
			r = unicode.ToLower(r)
		} else if !TopicByte(value[0]) {
			r = '_'
		}
		buf, value = utf8.AppendRune(buf, r), value[size:]
	}
	return buf
}

// appendWords joins the words of a name in lower case. HTTPRequestV2 has the words http, request and v2.
func appendWords(buf, value []byte, separator byte) []byte {
	start := len(buf)
	var previous rune // 0 between words
	for len(value) > 0 {
		r, size := utf8.DecodeRune(value)
		value = value[size:]
		if !unicode.IsLetter(r) && !unicode.IsDigit(r) {
			previous = 0
			continue
		}
		newWord := previous == 0
		if unicode.IsUpper(r) {
			next, _ := utf8.DecodeRune(value)
			newWord = !unicode.IsUpper(previous) || unicode.IsLower(next)
		}
		if newWord && len(buf) > start {
			buf = append(buf, separator)
		}
		buf, previous = utf8.AppendRune(buf, unicode.ToLower(r)), r
	}
	return buf
}

// TopicByte reports whether Kafka allows the byte in a topic's name.
func TopicByte(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '.' || c == '_' || c == '-'
}
