package main

import (
	"io"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestEffectIsJudgedWithinARound(t *testing.T) {
	t.Parallel()
	// The ratio of the relays' medians would fail p50 too.
	sheet := newSheet("")
	addEffectRound(sheet, values{colP50: 2, colP99: 30}, values{colP50: 3, colP99: 20})
	addEffectRound(sheet, values{colP50: 8, colP99: 90}, values{colP50: 9, colP99: 80})
	addEffectRound(sheet, values{colP50: 7, colP99: 40}, values{colP50: 4, colP99: 39})
	const p99 = "insert to effect: p99 against tuned Debezium"
	expectMissed(t, effectFloors(sheet, 0), p99)
	expectMissed(t, effectFloors(sheet, 1), p99, "events without exactly one effect")
}

func TestFlagsOfEffect(t *testing.T) {
	t.Parallel()
	_, err := parse([]string{"-effect", "-repeat", "3", "-warm-up", "0"}, io.Discard)
	must.OK(t, err)
	for _, wrong := range []string{"-far", "-size", "-only=single", "-latency=0", "-rate=500"} {
		if _, err := parse([]string{"-effect", wrong}, io.Discard); err == nil {
			t.Errorf("-effect %s: no error", wrong)
		}
	}
}
