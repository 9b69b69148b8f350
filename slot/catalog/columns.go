package catalog

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/pg"
)

// HasColumn reports whether the table has a column of that name.
func (d *Definition) HasColumn(name string) bool {
	return slices.ContainsFunc(d.Columns, func(c Column) bool { return c.Name == name })
}

// Takes says whether a column can have a value.
func (d *Definition) Takes(column, value string) bool {
	at := slices.IndexFunc(d.Columns, func(c Column) bool { return c.Name == column })
	if at < 0 {
		return true // the server says that there is none
	}
	bits := 64
	switch d.Columns[at].Type {
	case "uuid":
		digits, err := hex.DecodeString(strings.NewReplacer("-", "", "{", "", "}", "").Replace(value))
		return err == nil && len(digits) == 16
	case "smallint":
		bits = 16
	case "integer":
		bits = 32
	case "bigint":
	default:
		return true
	}
	_, err := strconv.ParseInt(value, 10, bits)
	return err == nil
}

// LacksZone reports whether a result of WrittenAt is a column whose time zone neither its type nor TimeZone gives.
func (d *Definition) LacksZone(written string) bool {
	return d.TimeZone == "" && d.IsTimestamp(written)
}

// IsTimestamp reports whether a quoted name is that of a column of type timestamp without time zone.
func (d *Definition) IsTimestamp(quoted string) bool {
	return slices.ContainsFunc(slices.Concat(d.Columns, d.Generated), func(c Column) bool {
		return pg.QuoteIdent(c.Name) == quoted && cmp.Or(c.BaseOID, c.TypeOID) == pgtype.TimestampOID
	})
}
