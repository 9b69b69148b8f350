package retry

import "time"

// PollPause returns the pause after a poll that took some time. A slow poll is repeated less often, so that waiting
// costs a small share of a processor. The result is between least and five seconds.
func PollPause(took, least time.Duration) time.Duration {
	return min(max(20*took, least), 5*time.Second)
}
