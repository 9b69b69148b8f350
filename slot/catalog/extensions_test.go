package catalog

import (
	"errors"
	"testing"

	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestCheckNoticesCitus distributes a published table in a stand-in for the catalog of Citus.
func TestCheckNoticesCitus(t *testing.T) {
	t.Parallel()
	conn, _, mark := partitionedBox(t, 0)
	slottest.Exec(t, conn, "set allow_system_table_mods = on", "create table pg_catalog.pg_dist_partition (logicalrelid regclass)")
	checkBox(t, conn, mark)
	slottest.Exec(t, conn, "insert into pg_dist_partition values ('box')")
	if _, err := CheckPublication(t.Context(), conn, "pub", []Table{{"public", "box"}}); !errors.Is(err, ErrTable) {
		t.Errorf("got %v, want ErrTable", err)
	}
}
