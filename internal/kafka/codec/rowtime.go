package codec

// RowTimeHeader has the time at which an old row was written. Only a backfill adds it, so two sends of one event can
// differ in it, and every comparison of records ignores it.
const RowTimeHeader = "walpost-row-time"

// IsRowTime reports whether a header is the RowTimeHeader.
func IsRowTime(h Header) bool { return h.Name == RowTimeHeader }
