// Package allocs counts allocations in tests that also run under the race detector.
package allocs

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/race"
)

// PerRun is testing.AllocsPerRun, except that under the race detector it runs f and reports 0.
//
// In that build sync.Pool drops items at random, so the count says nothing about the product.
// The standard library uses pools too, for example in json.Valid and regexp.
func PerRun(runs int, f func()) float64 {
	n := testing.AllocsPerRun(runs, f) //nolint:forbidigo // the only caller
	if race.Enabled {
		return 0
	}
	return n
}
