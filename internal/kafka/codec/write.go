package codec

// Write identifies a record or marker in a partition. A partition can end where it should and still have other
// records than it acknowledged, for example if its topic was recreated and other producers have filled it.
type Write struct {
	Offset     int64
	ProducerID int64
	// Sequence tells the record from a later one of the same producer at the same offset. It counts only if Numbered.
	Sequence int32
	Numbered bool
}
