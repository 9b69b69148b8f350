package wire

import (
	"github.com/walpost/walpost/internal/rows"
	"github.com/walpost/walpost/internal/topology"
)

// Names under which the status and recover commands reach other packages.
var (
	CheckTable = rows.CheckTable
	RefuseCopy = topology.RefuseCopy
	Renamed    = rows.Renamed
	Reused     = rows.Reused
	SlotTables = rows.SlotTables
)
