// Package position maps polled rows to positions, which take the place of LSNs.
// The mapping is a stored format: checkpoints and quarantine entries identify events by position.
package position

import "math"

const (
	// Gap separates new positions from those of a range whose end is unknown. The last rows of that range may
	// have been deleted, and no other row may get the position of a quarantined event.
	Gap = 1 << 32
	// maxWidth limits the distance between the keys of one Map, so that positions do not run out.
	maxWidth = 1 << 40
)

// Map gives the row with Key the position Position, and every other row one at the same distance as its key.
// A key is a row's sequence number in a window, and its place in a list with marks. Deleting a row moves no other.
type Map struct{ Key, Position int64 }

// At returns the position of the row with a key.
func (m Map) At(key int64) int64 { return m.Position + key - m.Key }

// From returns the same mapping, starting at another position.
func (m Map) From(position int64) Map { return Map{m.Key + position - m.Position, position} }

// Covers reports whether a key is neither before the start nor too far after it.
func (m Map) Covers(key int64) bool { return uint64(key)-uint64(m.Key) < maxWidth }

// Exhausted reports whether the position of a covered key could overflow.
func (m Map) Exhausted() bool { return m.Position > math.MaxInt64-maxWidth }
