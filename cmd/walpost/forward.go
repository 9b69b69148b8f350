package main

import (
	"github.com/walpost/walpost/internal/ops"
)

// Short names for the functions of package ops that nearly every command calls.
var (
	connectTo  = ops.Connect
	setupExit  = ops.Exit
	verifyExit = ops.StoreExit
)
