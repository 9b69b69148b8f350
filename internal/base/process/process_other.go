//go:build !unix

package process

import "time"

// cpuTime is not known here. As if busy all the time, so that all processors are
// used.
func cpuTime() time.Duration { return time.Duration(time.Now().UnixNano()) }
