//go:build unix

package cli

import (
	"os"

	"golang.org/x/sys/unix"
)

// Columns returns the width of the terminal that w writes to, or 0 if w is not a
// terminal or its width is unknown.
func Columns(w any) int {
	switch w := w.(type) {
	case *cleaner:
		return Columns(w.w)
	case *os.File:
		if size, err := unix.IoctlGetWinsize(int(w.Fd()), unix.TIOCGWINSZ); err == nil {
			return int(size.Col)
		}
	}
	return 0
}
