package stored

// GapKind is what follows from a gap's reason.
type GapKind struct {
	// Automatic gaps are backfilled without an operator: nobody can have caused them on purpose, and
	// transaction ids show which rows are affected.
	Automatic bool
	// OfLostSlot gaps lack the slot or its WAL. With postgres.on_lost_slot: recover, they are backfilled at any table size.
	OfLostSlot bool
	// SlotIntact says that the slot did not fail, so the stream resumes where it was after the backfill.
	SlotIntact bool
	// WasPublished says that Kafka once had the events. They can be of any age, and the topic or
	// cluster may be new on purpose.
	WasPublished bool
	// FromDump says that the rows came from another cluster, where transaction ids and OIDs were different.
	FromDump bool
	// HistoryLost says that walpost's own tables are gone, with the list of topics and the delete counter.
	HistoryLost bool
	// OtherServer says that only another server has the events.
	OtherServer bool
}

// The keys are stored in walpost.gap.reason. Package checkpoint has a constant for each.
var gapKinds = map[string]GapKind{
	"slot_missing":        {Automatic: true, OfLostSlot: true},
	"slot_lost":           {Automatic: true, OfLostSlot: true},
	"released":            {Automatic: true, OfLostSlot: true},
	"upgraded":            {Automatic: true},
	"table_unknown":       {Automatic: true},
	"publication_changed": {Automatic: true, SlotIntact: true},
	"slot_moved":          {}, // an operator may have skipped the events on purpose
	"rows_deleted":        {},
	"another_cluster":     {FromDump: true},
	"another_kafka":       {WasPublished: true},
	"kafka_lost":          {WasPublished: true},
	"checkpoint_missing":  {HistoryLost: true},
	"old_primary":         {OtherServer: true},
}

// KindOf returns the kind of a reason. A reason written by a newer release waits for an operator.
func KindOf(reason string) GapKind { return gapKinds[reason] }
