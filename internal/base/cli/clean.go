package cli

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/walpost/walpost/internal/base/logging"
)

// Printed text can come from events, from names of topics, or from a false server. A terminal
// executes some characters as commands.

// Clean writes to w what it is given, with such characters as JSON would write them: \u001b.
// So JSON stays what it was. Everything that walpost prints goes through here.
func Clean(w io.Writer) io.Writer { return &cleaner{w: w} }

// Scrubbed is Clean for a command's results: it also masks secrets, in each line of each write.
func Scrubbed(w io.Writer) io.Writer { return &cleaner{w: w, scrubs: true} }

// Verbatim is w without the masking, for users' data and for SQL, files and commands that must run as printed.
func Verbatim(w io.Writer) io.Writer {
	if c, ok := w.(*cleaner); ok {
		return Clean(c.w)
	}
	return w
}

type cleaner struct {
	w      io.Writer
	scrubs bool
}

// Write implements io.Writer. What is one line stays one write.
func (c *cleaner) Write(p []byte) (int, error) {
	if c.scrubs {
		lines := strings.Split(string(p), "\n")
		for i := range lines {
			lines[i] = logging.Mask(lines[i])
		}
		if _, err := io.WriteString(Clean(c.w), strings.Join(lines, "\n")); err != nil {
			return 0, err
		}
		return len(p), nil
	}
	var clean []byte
	from := 0
	for i := 0; i < len(p); {
		r, size := rune(p[i]), 1
		if r >= utf8.RuneSelf {
			r, size = utf8.DecodeRune(p[i:])
		}
		if obeyed(r) || r == utf8.RuneError && size == 1 {
			clean = append(append(clean, p[from:i]...), escape(r)...)
			from = i + size
		}
		i += size
	}
	if from == 0 {
		return c.w.Write(p)
	}
	if _, err := c.w.Write(append(clean, p[from:]...)); err != nil {
		return 0, err
	}
	return len(p), nil
}

func escape(r rune) string {
	if high, low := utf16.EncodeRune(r); high != utf8.RuneError {
		return fmt.Sprintf(`\u%04x\u%04x`, high, low)
	}
	return fmt.Sprintf(`\u%04x`, r)
}

// obeyed says whether a terminal or a reader could take a character for something else than
// text: control characters, also those of eight bits, and characters that change the direction
// of text or cannot be seen.
func obeyed(r rune) bool {
	switch {
	case r == '\n', r == '\t':
		return false
	case r < ' ', r >= 0x7f && r <= 0x9f:
		return true
	case r < 0x61c:
		return false
	}
	return r == 0x61c || r >= 0x200e && r <= 0x200f || r >= 0x2028 && r <= 0x202e || r >= 0x2060 && r <= 0x206f || r == 0xfeff || r >= 0xfff9 && r <= 0xfffb || r >= 0xe0000 && r <= 0xe007f
}

// Raw is the writer below Clean, for bytes that are the result themselves. A terminal gets
// them clean all the same.
func Raw(w io.Writer) io.Writer {
	if c, ok := w.(*cleaner); ok && !IsTerminal(c.w) {
		return c.w
	}
	return Verbatim(w)
}

// mostShown is how much of one text is printed, in characters: an id or an error may have
// megabytes.
const mostShown = 2000

// Cut shortens a text that is too long to be read.
func Cut(s string) string {
	if len(s) <= mostShown {
		return s
	}
	n := 0
	for i := range s {
		if n == mostShown {
			return s[:i] + fmt.Sprintf("… (%d bytes)", len(s))
		}
		n++
	}
	return s
}
