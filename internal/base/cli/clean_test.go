package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestClean(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		"":                             "",
		"plain\ttext\n":                "plain\ttext\n",
		"Zoë 🚚 東京":                     "Zoë 🚚 東京",
		"\x1b]0;title\a":               `\u001b]0;title\u0007`,
		"\x1b[2J":                      `\u001b[2J`,
		"a\u009b31mb":                  `a\u009b31mb`,
		"a\x9b31mb":                    `a\ufffd31mb`, // as bytes it is the same to a terminal of eight bits
		"txt.\u202egpj.exe":            `txt.\u202egpj.exe`,
		"over\rwritten":                `over\u000dwritten`,
		"del\x7f":                      `del\u007f`,
		"\U000e0041hidden\u2066\u2069": `\udb40\udc41hidden\u2066\u2069`,
	} {
		var b bytes.Buffer
		n, err := Clean(&b).Write([]byte(in))
		if n != len(in) || err != nil || b.String() != want {
			t.Errorf("%q: got %q, %d, %v; want %q", in, b.String(), n, err, want)
		}
	}
}

// TestCleanKeepsJSON: a program that reads the JSON gets the original text.
func TestCleanKeepsJSON(t *testing.T) {
	t.Parallel()
	want := "\x1b\u009b\u202e\x7f\U000e0041\u2028 <é>"
	var b bytes.Buffer
	must.OK(t, WriteJSON(Clean(&b), map[string]string{"id": want}))
	var got map[string]string
	if err := json.Unmarshal(b.Bytes(), &got); err != nil || got["id"] != want {
		t.Errorf("got %q, %v, from %s", got["id"], err, b.String())
	}
	if strings.ContainsFunc(b.String(), obeyed) {
		t.Errorf("%q has characters that a terminal obeys", b.String())
	}
}

func TestLongTextsAreCut(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("é", 1_000_000)
	var b bytes.Buffer
	PrintError(&b, errors.New(long), nil)
	table := NewTable(&b)
	table.Row("id", long)
	must.OK(t, table.Flush())
	if b.Len() > 10_000 || !strings.Contains(b.String(), "(2000000 bytes)") {
		t.Errorf("%d bytes are printed", b.Len())
	}
}

func TestEveryOutputIsScrubbed(t *testing.T) {
	t.Parallel()
	const text, masked = "refused: Bearer hunter2hunter2", "refused: Bearer ********"
	for name, test := range map[string]struct {
		print func(stdout, stderr io.Writer) error
		want  string
	}{
		"warning": {func(_, w io.Writer) error { PrintWarning(w, text, text); return nil }, "warning: " + masked + "\nhint: " + masked + "\n"},
		"note":    {func(_, w io.Writer) error { PrintNote(w, text); return nil }, "note: " + masked + "\n"},
		"text":    {func(w, _ io.Writer) error { _, err := io.WriteString(w, "password 'a\n"+text); return err }, "password ********\n" + masked},
		"table":   {func(w, _ io.Writer) error { t := NewTable(w); t.Row("kafka", text); return t.Flush() }, "kafka  " + masked + "\n"},
		"JSON": {
			func(w, _ io.Writer) error { return WriteJSON(w, map[string]string{"detail": text, "key": text}) },
			"{\n  \"detail\": \"" + masked + "\",\n  \"key\": \"" + text + "\"\n}\n",
		},
		"verbatim": {func(w, _ io.Writer) error { _, err := io.WriteString(Verbatim(w), text+"\x1b"); return err }, text + `\u001b`},
		"raw":      {func(w, _ io.Writer) error { _, err := io.WriteString(Raw(w), text+"\x1b"); return err }, text + "\x1b"},
	} {
		var b bytes.Buffer
		if err := test.print(Scrubbed(&b), Clean(&b)); err != nil || b.String() != test.want {
			t.Errorf("%s: got %q, %v, want %q", name, b.String(), err, test.want)
		}
	}
}
