package pg

import (
	"io"
	"runtime"
	"runtime/debug"
)

// hugeMessage is the size above which the client library takes a buffer of 16 MiB or more.
const hugeMessage = 8<<20 - 16<<10

// freeing frees the buffer of a huge message before the next message is read. The library puts it into a sync.Pool, and often
// does not find it there again: each processor has a part of the pool to itself. Several huge rows would have a buffer each.
//
// The buffer goes only if nothing refers to the row any more: see Forget.
type freeing struct {
	io.Reader
	huge bool // the last message was larger than hugeMessage
	left int  // bytes of it that are not read yet
}

// Read implements io.Reader. The library asks for all that a huge message still lacks, and for no more.
func (f *freeing) Read(p []byte) (int, error) {
	if f.huge && f.left == 0 {
		f.huge = false
		runtime.GC() // what is in a pool outlasts one collection
		debug.FreeOSMemory()
	}
	n, err := f.Reader.Read(p)
	f.huge, f.left = f.huge || len(p) > hugeMessage, len(p)-n
	return n, err
}

// Forget ends the use of the values of a row. Else the library refers to them until it has all of the next row.
func Forget(values [][]byte) { clear(values) }
