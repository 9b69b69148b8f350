package kafkaconnect

import (
	"math"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// ValueCost is what a Budget charges for one value, in bytes.
const ValueCost = 96

// ErrTooLarge is the error for a row whose translation exceeds a Budget.
var ErrTooLarge = problem.New("converting the event needs more memory than relay.max_event_bytes allows",
	problem.Do("raise relay.max_event_bytes and walpost's memory limit (by five times the increase), restart walpost, then run %q", walpost.RetryEvent))

// Budget bounds what one stage of a translation produces from one row. A stage charges
// it before doing any work that can be much larger than its input, which bounds time
// as well as memory. The zero Budget has no limit.
type Budget struct {
	Limit int64 // relay.max_event_bytes
	spent int64
}

// Reset starts the next row.
func (b *Budget) Reset() { b.spent = 0 }

// Spend charges n bytes. It returns ErrTooLarge once the row has exceeded the limit.
func (b *Budget) Spend(n int) error {
	if b.spent += int64(n); b.spent > b.Limit && b.Limit > 0 {
		return ErrTooLarge
	}
	return nil
}

// MaxRecord is the limit on a record's serialized key, value and headers together. It is
// twice a Budget's limit, so that a row of the maximum size fits when it is quoted as JSON.
func MaxRecord(limit int64) int {
	if limit <= 0 {
		return math.MaxInt
	}
	return int(2 * limit)
}
