package main

import (
	"os"
	"runtime/debug"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestMain(m *testing.M) {
	if os.Getenv("GOGC") == "" && os.Getenv(tier.Env) == "" {
		// Without the variable, the first relay that runs in this process sets 25 for all tests.
		_ = os.Setenv("GOGC", "400")
		debug.SetGCPercent(400)
	}
	testkit.Main(m)
}
