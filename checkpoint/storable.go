package checkpoint

import (
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/pg"
)

// isPlain says whether each database can store a text: none takes NUL, and one of another encoding
// than UTF-8 lacks most characters.
func isPlain(text string) bool {
	for i := range len(text) {
		if text[i] == 0 || text[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// storable gives a text as this database can store it, for people to read, and without secrets. One event of which the
// database does not take the text would keep all others out of the quarantine.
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

// storableID leaves an event's id as it is in its table, and changes only what no table has.
func storableID(conn *pgx.Conn, id string) string {
	if !pg.AnyBytes(conn.PgConn()) {
		id = strings.ToValidUTF8(id, "?")
	}
	return strings.ReplaceAll(id, "\x00", "?")
}

// storableTime is the nearest time that everything can store and print: that of an event may be any number.
func storableTime(t time.Time) time.Time {
	switch {
	case t.Year() > 9999:
		return time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)
	case t.Year() < 1:
		return time.Time{}
	}
	return t
}
