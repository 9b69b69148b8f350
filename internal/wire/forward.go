package wire

import (
	"github.com/walpost/walpost/internal/rows"
)

// Names under which the recover command reaches other packages.
var (
	CheckTable = rows.CheckTable
	Renamed    = rows.Renamed
	SlotTables = rows.SlotTables
)
