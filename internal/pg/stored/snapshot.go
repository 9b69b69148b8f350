package stored

import "encoding/json"

// SnapshotProgress is checkpoint.snapshot_progress: how far the initial snapshot is settled, and where its records are.
type SnapshotProgress struct {
	SystemID     string `json:"system_id"`
	KafkaCluster string `json:"kafka_cluster"`
	Start        uint64 `json:"start"` // the slot's position
	End          uint64 `json:"end"`   // the position at which the last attempt saw the tables
	Rows         uint64 `json:"rows"`
	Total        uint64 `json:"total"` // zero if it is not known
	// Bookmark tells the reader of the tables where to resume. It is empty if the snapshot has to start over.
	Bookmark   string              `json:"bookmark"`
	Partitions []SnapshotPartition `json:"partitions"`
}

// SnapshotPartition locates the records of settled rows in a partition.
type SnapshotPartition struct {
	Topic  string          `json:"topic"`
	Number int32           `json:"number"`
	End    int64           `json:"end"`    // the partition's last known end
	Ranges []SnapshotRange `json:"ranges"` // ascending
}

// SnapshotRange is the offsets from From up to, but not including, To.
type SnapshotRange struct {
	From    int64 `json:"from"`
	To      int64 `json:"to"`
	Overlap bool  `json:"overlap,omitempty"` // the slot may bring some of these events again
}

// String returns the column's value.
func (p *SnapshotProgress) String() string {
	document, _ := json.Marshal(p) // strings and numbers cannot fail
	return string(document)
}

// ParseSnapshotProgress decodes the column. It returns nil for an empty or unreadable value.
func ParseSnapshotProgress(document string) (p *SnapshotProgress) {
	if json.Unmarshal([]byte(document), &p) != nil {
		return nil
	}
	return p
}
