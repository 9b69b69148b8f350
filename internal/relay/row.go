package relay

import (
	"errors"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/event"
	"github.com/walpost/walpost/internal/health"
	"github.com/walpost/walpost/sink"
)

const (
	// NotMappable is the reason of a row that makes no record.
	NotMappable = health.NotMappable
	// rowTooLarge is that of one that was not read for its size.
	rowTooLarge = sink.RowTooLarge
)

// reasonOf is short and stable.
func reasonOf(cause error) string {
	if errors.Is(cause, checkpoint.ErrRowMissing) {
		return checkpoint.RowMissing
	}
	if reject, ok := errors.AsType[*event.Reject](cause); ok && reject.TooLarge {
		return rowTooLarge
	}
	return NotMappable
}

// hasEventID says whether the refusal of a row names its event. By that id a retry finds the row, and cleanup spares it.
func hasEventID(cause error) bool {
	reject, ok := errors.AsType[*event.Reject](cause)
	return ok && reject.EventID != ""
}
