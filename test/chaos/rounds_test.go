package main

import (
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// quick are the faults that are over soon, with one of each dear kind.
var quick = []string{
	"relay-kill", // stands for relay-kills and relay-kill-late, too
	"relay-term", "relay-freeze", "relay-zombie", "relay-two",
	"pg-kill", "pg-immediate", "pg-confirm-kill", "pg-terminate", "pg-cut", // pg-cut stands for pg-cut-mid, too
	"pg-password", "pg-restore", "pg-promote", "pg-publication-alter", "pg-table",
	"kafka-kill", "kafka-cut", // kafka-cut stands for kafka-cut-request and kafka-cut-response, too
	"kafka-lost-response", "kafka-grow", "kafka-password", "kafka-refuses", "kafka-missing",
}

// quickPoll are those of a relay without a slot. A kill costs it its lease, which takes ten seconds.
var quickPoll = []string{
	"relay-kill", "relay-term", "relay-freeze", "relay-zombie", "relay-two",
	"pg-kill", "pg-immediate", "pg-terminate", "pg-cut", "pg-restore", "pg-promote", "kafka-kill", "kafka-cut", "kafka-refuses",
}

// TestRounds is the bench itself: twenty rounds for each source, with real servers and the real
// binary. More, and those that take long, are run by hand.
func TestRounds(t *testing.T) {
	tier.Long(t, tier.Chaos)
	t.Parallel()
	testkit.DependOn(t, "../..")
	for source, faults := range map[string][]string{sourceSlot: quick, sourcePoll: quickPoll} {
		t.Run(source, func(t *testing.T) { twentyRounds(t, source, faults) })
	}
}

func twentyRounds(t *testing.T, source string, faults []string) {
	o, err := parse([]string{"-rounds", "20", "-seed", "20", "-source", source, "-faults", strings.Join(faults, ","), "-pairs", "0.2", "-judge-every", "10"})
	must.OK(t, err)
	o.out, o.patience = t.Output(), time.Minute
	s, err := rounds(o)
	must.OK(t, err)
	if f := execute(t.Context(), o, s); f != nil {
		t.Fatalf("%v\nagain: %s", f.err, o.command(f.schedule))
	}
}
