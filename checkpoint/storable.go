package checkpoint

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// isPlain reports whether every database can store a text. None accepts NUL, and most encodings lack most characters.
func isPlain(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r == 0 || r >= utf8.RuneSelf })
}

// storable returns a message without secrets, and without the characters that this database would refuse. One refused
// text would keep a whole list of events out of the quarantine.
func storable(conn *pgx.Conn, text string) string {
	switch text = logging.Mask(text); {
	case isPlain(text):
		return text
	case pg.AnyBytes(conn.PgConn()):
	case conn.PgConn().ParameterStatus("server_encoding") == "UTF8":
		text = strings.ToValidUTF8(text, "?")
	default:
		text = strings.Map(func(r rune) rune {
			if r >= utf8.RuneSelf {
				return '?'
			}
			return r
		}, text)
	}
	return strings.ReplaceAll(text, "\x00", "?")
}

// storableID returns an event id without the bytes that no table of this database can contain.
func storableID(conn *pgx.Conn, id string) string {
	if !pg.AnyBytes(conn.PgConn()) {
		id = strings.ToValidUTF8(id, "?")
	}
	return strings.ReplaceAll(id, "\x00", "?")
}

// storableTime limits an event's time, which can be any number, to the years 1 to 9999.
func storableTime(t time.Time) time.Time {
	switch {
	case t.Year() > 9999:
		return time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)
	case t.Year() < 1:
		return time.Time{}
	}
	return t
}

// storedHeader is an element of quarantine.headers. It uses text where that is safe and short, and otherwise base64.
type storedHeader struct {
	Name       string  `json:"name,omitempty"`
	NameBase64 []byte  `json:"name_base64,omitempty"`
	Text       *string `json:"text,omitempty"`
	Base64     []byte  `json:"base64,omitempty"`
}

func encodeHeaders(list []Header) string {
	document, _ := json.Marshal(column(list, func(h *Header) (stored storedHeader) { // strings and bytes cannot fail
		if suitsJSON(h.Name) {
			stored.Name = h.Name
		} else {
			stored.NameBase64 = []byte(h.Name)
		}
		switch text := string(h.Value); {
		case h.Value == nil:
		case len(text) <= 4096 && suitsJSON(text):
			stored.Text = &text
		default:
			stored.Base64 = h.Value
		}
		return stored
	}))
	return string(document)
}

func (h *storedHeader) decode() Header {
	if h.Text != nil {
		return Header{Name: h.Name + string(h.NameBase64), Value: []byte(*h.Text)}
	}
	return Header{Name: h.Name + string(h.NameBase64), Value: h.Base64}
}

// suitsJSON reports whether a text is plain, and has few of the characters that take six bytes in JSON.
func suitsJSON(text string) bool {
	escaped := 0
	for i := range len(text) {
		if c := text[i]; c < ' ' || c == '<' || c == '>' || c == '&' {
			escaped++
		}
	}
	return escaped <= 4+len(text)/8 && isPlain(text)
}

// jsonObject returns a map as JSON. A nil map is an empty object.
func jsonObject[V any](m map[string]V) string {
	text, _ := json.Marshal(m) // strings and numbers cannot fail
	return cmp.Or(strings.TrimPrefix(string(text), "null"), "{}")
}

// storableFailure returns a failure as JSON with storable texts, or nil. It has no escape of a character beyond ASCII,
// which only some database encodings accept.
func storableFailure(conn *pgx.Conn, f *stored.Failure) *string {
	if f == nil {
		return nil
	}
	clean := func(text string) string {
		return lineSeparators.Replace(strings.ToValidUTF8(storable(conn, text), "?"))
	}
	text, _ := json.Marshal(stored.Failure{Code: clean(f.Code), Text: clean(f.Text), Steps: column(f.Steps, func(step *[]problem.StepPart) []problem.StepPart {
		return column(*step, func(p *problem.StepPart) problem.StepPart {
			return problem.StepPart{Text: clean(p.Text), Code: clean(p.Code)}
		})
	})})
	return new(string(text))
}

var lineSeparators = strings.NewReplacer("\u2028", " ", "\u2029", " ")
