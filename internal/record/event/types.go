package event

import (
	"cmp"
	"fmt"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
)

// Types whose text form means more than its letters, and those that hold plain text (pg_type.dat).
const (
	oidBytea       = 17
	oidInt8        = 20
	oidText        = 25
	oidOID         = 26
	oidJSON        = 114
	oidXML         = 142
	oidBpchar      = 1042
	oidVarchar     = 1043
	oidDate        = 1082
	oidTimestamp   = 1114
	oidTimestamptz = 1184
	oidJSONB       = 3802
)

// baseType is the type of a column, or the type below it if that is a domain.
func baseType(c decoder.Column) uint32 { return cmp.Or(c.BaseOID, c.TypeOID) }

func isJSON(oid uint32) bool { return oid == oidJSON || oid == oidJSONB }

// checkTypes refuses a column whose type cannot serve in its role.
func (p *Plan) checkTypes() error {
	refuse := func(column int, text, hint string) error {
		return &Reject{Table: p.table.Name, Column: p.rel.Columns[column].Name, Err: problem.New(text, hint)}
	}
	if p.types[p.payload] == oidOID {
		return refuse(p.payload, "the payload is a large object (type oid): the row has only its number, and PostgreSQL does not publish its content",
			"store the payload in a column of type text, jsonb or bytea; with Hibernate, replace @Lob with @JdbcTypeCode(SqlTypes.LONGVARCHAR)")
	}
	if p.timestamp >= 0 {
		switch typ := p.types[p.timestamp]; typ {
		case oidTimestamptz, oidTimestamp, oidDate, oidInt8:
		default:
			return refuse(p.timestamp, fmt.Sprintf("a column of type %d cannot provide the record's timestamp", typ),
				"map a column of type timestamptz, timestamp, date, or bigint with milliseconds since 1970, or map none to use the commit time")
		}
	}
	if p.members >= 0 {
		switch typ := p.types[p.members]; typ {
		case oidJSON, oidJSONB, oidText, oidVarchar, oidBpchar, oidBytea:
		default:
			return refuse(p.members, fmt.Sprintf("a column of type %d cannot hold JSON headers", typ),
				"map columns.headers to a column of type json, jsonb or text; to send this column as one header, list it under the table's headers")
		}
	}
	return nil
}
