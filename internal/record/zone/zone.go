// Package zone describes a row time whose time zone is unknown: a timestamp column without retention.time_zone.
// Each writer can fill such a column in another zone, so its values date a row only within a day.
package zone

import (
	"fmt"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot/catalog"
)

// MaxBehind and MaxAhead are the largest offsets of a time zone west and east of UTC.
const (
	MaxBehind = 12 * time.Hour
	MaxAhead  = 14 * time.Hour
)

// Unknown is a column that dates a table's rows in an unknown time zone. Its names are quoted for SQL.
type Unknown struct {
	Table, Column string
}

// Check returns the Unknown of a table, or nil if its rows' zone is known. written is a result of tablescan.WrittenAt.
func Check(def *catalog.Definition, written string) *Unknown {
	if !def.LacksZone(written) {
		return nil
	}
	return &Unknown{Table: def.String(), Column: written}
}

func (u *Unknown) Error() string {
	return fmt.Sprintf("column %s of %s has no time zone, and retention.time_zone is not set", u.Column, u.Table)
}

// Remedy names the missing setting.
func (u *Unknown) Remedy() *problem.Remedy {
	return problem.Do("set retention.time_zone (--retention-time-zone) to the zone in which the application writes that column, " +
		"such as Europe/Berlin or UTC, for the relay and all commands")
}
