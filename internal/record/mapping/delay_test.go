package mapping

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/slot/catalog"
)

func TestDelayColumns(t *testing.T) {
	t.Parallel()
	var def catalog.Definition
	for _, c := range columnsOf(t, `available_at int4, ScheduledFor timestamp, send_after timestamptz, not_before date, schedule_id int8, visible bool,
		send_attempts int4, eta timestamptz, expires_at timestamptz, locked_until timestamptz, occurred_at timestamptz, published_at timestamp`) {
		def.Columns = append(def.Columns, catalog.Column{Name: c.Name, TypeOID: c.Type})
	}
	named, possible := DelayColumns(&def)
	if strings.Join(named, " ") != "available_at ScheduledFor send_after not_before" || strings.Join(possible, " ") != "eta" {
		t.Errorf("by name: %v; by value: %v", named, possible)
	}
}
