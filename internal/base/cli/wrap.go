package cli

import (
	"strings"
	"unicode/utf8"
)

// Width is how wide text is at most, so that it fits most terminals.
const Width = 100

// Wrap breaks text into lines after an indentation, which the first line has as
// well. What has no blank is not broken.
func Wrap(indent, text string) string { return WrapTo(Width, indent, text) }

// WrapTo is Wrap with a given width.
func WrapTo(width int, indent, text string) string {
	var b strings.Builder
	used := width + 1
	for word := range strings.FieldsSeq(text) {
		length := utf8.RuneCountInString(word)
		if used+1+length > width {
			if b.Len() > 0 {
				b.WriteByte('\n')
			}
			b.WriteString(indent)
			used = utf8.RuneCountInString(indent)
		} else {
			b.WriteByte(' ')
			used++
		}
		b.WriteString(word)
		used += length
	}
	return b.String()
}
