package wire

import (
	"github.com/walpost/walpost/internal/cleanup"
	"github.com/walpost/walpost/internal/rows"
	"github.com/walpost/walpost/internal/tablecheck"
	"github.com/walpost/walpost/internal/topology"
)

// Names under which commands reach other packages.
var (
	CheckIDs        = tablecheck.CheckIDs
	CheckTable      = rows.CheckTable
	Counted         = rows.Counted
	EventTables     = rows.EventTables
	Fits            = rows.Fits
	FitsDefinition  = rows.FitsDefinition
	IDColumn        = rows.IDColumn
	LiveOf          = cleanup.LiveOf
	MappingWarnings = tablecheck.MappingWarnings
	OutboxTables    = rows.OutboxTables
	OwnTranslation  = rows.OwnTranslation
	Peek            = rows.Peek
	ProposeMapping  = tablecheck.ProposeMapping
	RefuseCopy      = topology.RefuseCopy
	Renamed         = rows.Renamed
	Retaining       = cleanup.Sweeper
	RetentionTables = cleanup.Tables
	Reused          = rows.Reused
	Rows            = rows.Known
	SlotTables      = rows.SlotTables
	Unpublished     = tablecheck.Unpublished
	Values          = rows.Values
)

// Types of package rows that commands use.
type (
	Coming   = rows.Coming
	Remaking = rows.Remaking
)
