package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
)

// PrintError writes the two lines of an error, or of each one in a list. flags may be nil.
func PrintError(w io.Writer, err error, flags problem.Flags) {
	if err == nil {
		return
	}
	var list interface{ Errors() []error }
	if errors.As(err, &list) {
		for _, each := range list.Errors() {
			PrintError(w, each, flags)
		}
		return
	}
	printLines(w, "error", err.Error(), problem.RemedyOf(err).With(flags).String())
}

// PrintWarning writes a warning like an error.
func PrintWarning(w io.Writer, text, hint string) { printLines(w, "warning", text, hint) }

// PrintNote writes what happens, for a command that takes long.
func PrintNote(w io.Writer, text string) { printLines(w, "note", text, "") }

func printLines(w io.Writer, kind, text, hint string) {
	_, _ = fmt.Fprintf(w, "%s: %s\n", kind, Cut(OneLine(logging.Mask(text))))
	if hint != "" {
		_, _ = fmt.Fprintf(w, "hint: %s\n", Cut(OneLine(logging.Mask(hint))))
	}
}

// OneLine joins the lines of a text. So what a server, a driver or another role wrote cannot pass for a line of ours.
func OneLine(s string) string {
	lines := strings.FieldsFunc(s, func(r rune) bool { return r == '\n' || r == '\r' })
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.Join(lines, " ")
}

// WriteJSON writes v, indented, without escaping < and >, and with secrets masked.
func WriteJSON(w io.Writer, v any) error { return writeJSON(w, v, "  ") }

// WriteJSONLine is WriteJSON on one line.
func WriteJSONLine(w io.Writer, v any) error { return writeJSON(w, v, "") }

func writeJSON(w io.Writer, v any, indent string) error {
	var data bytes.Buffer
	e := json.NewEncoder(&data)
	e.SetEscapeHTML(false)
	e.SetIndent("", indent)
	if err := e.Encode(v); err != nil {
		return err
	}
	_, err := Verbatim(w).Write(logging.MaskJSON(data.Bytes()))
	return err
}

// Table aligns columns for people.
type Table struct {
	w *tabwriter.Writer
}

// NewTable writes to w when it is flushed.
func NewTable(w io.Writer) *Table {
	return &Table{tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)}
}

// Row adds cells. A control character in one becomes a space, so that no value
// can break the table or write to the terminal.
func (t *Table) Row(cells ...string) {
	clean := make([]string, len(cells))
	for i, cell := range cells {
		clean[i] = strings.Map(func(r rune) rune {
			if r < ' ' || r == 0x7f {
				return ' '
			}
			return r
		}, Cut(cell))
	}
	fmt.Fprintln(t.w, strings.Join(clean, "\t"))
}

// Flush writes the table.
func (t *Table) Flush() error { return t.w.Flush() }

// IsTerminal says whether w is a terminal. The null device is a character
// device too and is none.
func IsTerminal(w any) bool {
	if c, ok := w.(*cleaner); ok {
		return IsTerminal(c.w)
	}
	if s, ok := w.(*sharedWriter); ok {
		return IsTerminal(s.w)
	}
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return false
	}
	null, err := os.Stat(os.DevNull)
	return err != nil || !os.SameFile(info, null)
}
