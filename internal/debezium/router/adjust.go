package router

import (
	"cmp"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/walpost/walpost/decoder"
)

// adjusted makes a schema's name one that Avro takes, if the connector says so.
func (r *Router) adjusted(name string) string {
	return adjust(name, r.opt.NameAdjustment, true, r.opt.Early)
}

// FieldName is what a column is called in a row, which the router's options name.
func (o *Options) FieldName(column string) string {
	return adjust(column, o.FieldAdjustment, false, false)
}

// IDColumn is the column of a table with the event's id.
func (o *Options) IDColumn(rel *decoder.Relation) string {
	return o.columnOf(rel, cmp.Or(o.FieldEventID, "id"))
}

// KeyColumn returns the column of a table with the record's key.
func (o *Options) KeyColumn(rel *decoder.Relation) string {
	return o.columnOf(rel, cmp.Or(o.FieldEventKey, o.FieldEventPayloadID, "aggregateid"))
}

// columnOf returns the column that has a field's name in a row, or that name if there is none.
func (o *Options) columnOf(rel *decoder.Relation, field string) string {
	for i := range rel.Columns {
		if o.FieldName(rel.Columns[i].Name) == field {
			return rel.Columns[i].Name
		}
	}
	return field
}

// adjust replaces what Avro does not take; only names of schemas have dots. Early versions
// lost a digit in front of them.
func adjust(name, mode string, dots, early bool) string {
	unicode := false
	switch strings.ToLower(javaTrim(mode)) {
	case "avro":
	case "avro_unicode":
		unicode = true
	default:
		return name
	}
	var b strings.Builder
	for i, c := range utf16.Encode([]rune(name)) {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c == '_' && !unicode
		digit := c >= '0' && c <= '9'
		switch {
		case letter, i > 0 && (digit || dots && c == '.'):
			b.WriteByte(byte(c))
		case unicode:
			hex := strconv.FormatUint(uint64(c), 16)
			if len(hex) <= 2 {
				hex = "00" + hex
			}
			b.WriteString("_u" + hex)
		case digit && !early:
			b.WriteString("_" + string(rune(c)))
		default:
			b.WriteByte('_')
		}
	}
	return b.String()
}
