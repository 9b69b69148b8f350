package socket

import "sync/atomic"

var together atomic.Bool

// ReadTogether(true) makes connections that often receive small pieces read them once a
// millisecond, all in the same moment. So the process wakes up once for all of them. On
// average, a piece then waits half a millisecond. A piece that comes after a pause does not
// wait, and neither does a connection that receives much. The throughput stays the same, but
// this only pays for a process that has little to do. It may be called at any time.
func ReadTogether(on bool) { together.Store(on) }
