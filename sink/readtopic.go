package sink

import (
	"context"

	"github.com/walpost/walpost/internal/kafka/client"
)

// ErrNoTopic says that a topic to be read does not exist.
var ErrNoTopic = client.ErrNoTopic

// LastValues reads a compacted topic, such as Kafka Connect's offsets, up to its
// present end, and gives the last value of every key that keep wants; nil is one
// that was deleted. Only those are held in memory. Of opt it uses what says how to
// connect. It tries again after passing failures, as Scan does. A record of a
// transaction that was aborted counts like any other.
func LastValues(ctx context.Context, opt Options, topic string, keep func(key []byte) bool) (map[string][]byte, error) {
	c, err := client.New(opt.forClient())
	if err != nil {
		return nil, err
	}
	defer c.CloseIdle()
	values, err := c.LastValues(ctx, topic, keep)
	return values, exportError(err)
}

// StalledError ends the reading of topics: a failure that should pass has lasted longer than a
// change of leaders takes.
type StalledError struct{ err client.StalledError }

func (e *StalledError) Error() string { return e.err.Error() }

// Unwrap gives the cause.
func (e *StalledError) Unwrap() error { return &e.err }

// Hint says what to do.
func (e *StalledError) Hint() string { return e.err.Hint() }
