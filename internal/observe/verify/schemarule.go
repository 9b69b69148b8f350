package verify

import (
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/record/route"
)

// schemaRule says what follows if a record has another schema id than its row gets from the registry today.
type schemaRule struct {
	redundant bool // the id says nothing about the event, so equal bodies prove equal values
	reencoded bool // another schema can give the same value another body
}

func schemaRuleOf(t route.Translator) schemaRule {
	ids := route.SchemaIDsOf(t)
	return schemaRule{redundant: ids.Redundant.Value != codec.SchemaID{}, reencoded: ids.Reencoded.Value != codec.SchemaID{}}
}

// cannotCompare reports whether the bodies of a row and a record leave it open if their values are equal. For example,
// {"paid":1} and {"refunded":1} have one Avro body.
func (r schemaRule) cannotCompare(row, rec *entry) bool {
	switch {
	case row.schema == rec.schema, row.schema == 0, rec.schema == 0, row.is(replaced):
		return false
	case row.value == rec.value:
		return !r.redundant
	}
	return r.reencoded
}
