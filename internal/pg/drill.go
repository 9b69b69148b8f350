package pg

import "strings"

// DrillPrefix begins the name of a drill's schema, publication and slot. Twelve hexadecimal digits follow.
const DrillPrefix = "walpost_drill_"

// IsDrillSchema reports whether a schema belongs to a drill. Only the drill's own relay may publish its events.
func IsDrillSchema(schema string) bool {
	id, found := strings.CutPrefix(schema, DrillPrefix)
	return found && len(id) == 12 && strings.Trim(id, "0123456789abcdef") == ""
}
