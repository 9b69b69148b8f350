package relay

import (
	"errors"
	"testing"

	"github.com/jackc/pglogrepl"
)

// TestFirstReadable: the search ends behind the last commit that cannot be read, and passes over no later one.
func TestFirstReadable(t *testing.T) {
	t.Parallel()
	const at, end = 1000, 5000
	for last := pglogrepl.LSN(at); last < end; last += recordAlign {
		got, err := firstReadable(at, end, func(from pglogrepl.LSN) (bool, error) { return from > last, nil })
		if err != nil || got <= last || got > last+commitSize || got%recordAlign != 0 {
			t.Fatalf("behind %d: %d, %v", last, got, err)
		}
	}
	if got, err := firstReadable(at, end, func(pglogrepl.LSN) (bool, error) { return false, errors.New("away") }); got != 0 || err == nil {
		t.Errorf("without an answer: %d, %v", got, err)
	}
}
