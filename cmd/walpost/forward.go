package main

import (
	"github.com/walpost/walpost/internal/ops"
)

// Short names for the functions of package ops that many commands call.
var (
	inspect       = ops.Inspect
	refuseInDoubt = ops.RefuseInDoubt
	problemsOf    = ops.ProblemsOf
	gapProblem    = ops.GapProblem
	connectTo     = ops.Connect
	setupExit     = ops.Exit
	verifyExit    = ops.StoreExit
)
