package codec

import "runtime/debug"

// collectAbove is the size from which Allocate runs the garbage collector. A refused record has four live copies,
// and above this size the relay's memory has no room for those of the previous record as well.
const collectAbove = 4 << 20

// Allocate makes room for a copy of records. A huge record is copied several times, faster than the collector
// frees the copies before. So these go first. That takes some milliseconds, as the copy does.
func Allocate(size int) []byte {
	if size > collectAbove {
		debug.FreeOSMemory()
	}
	return make([]byte, size)
}
