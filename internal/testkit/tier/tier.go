// Package tier marks the tests that a plain "go test ./..." leaves out.
//
// Tier 1 is every test without a mark. Tier 2 is split into shards, which ".ci/run long" finds by
// reading the marks, so a mark has to stand in the body of the Test function itself.
// CONTRIBUTING.md has the rule for choosing a tier.
package tier

import (
	"os"
	"slices"
	"testing"
)

// Env is the variable that enables tier 2. Its value is the name of one shard, or 1 for all.
const Env = "WALPOST_TEST_LONG"

// Shard is a part of tier 2 that takes at most 15 minutes on two cores.
type Shard string

// The shards. Each value is the constant's name in lower case.
const (
	Core       Shard = "core"       // each command and each reason for a gap from end to end, and the largest SQL-level tests
	Gaps       Shard = "gaps"       // lost, advanced and foreign slots, changed publications and tables, backfill
	Postgres   Shard = "postgres"   // DDL, restarts, privileges and faults of one server
	Failover   Shard = "failover"   // standbys, promotions, clones, restores and upgrades
	Kafka      Shard = "kafka"      // topics, partitions, the producer and the quarantine
	Brokers    Shard = "brokers"    // a broker that stops, is replaced or has ACLs
	Partitions Shard = "partitions" // partitions without a leader or replicas, and clusters of brokers
	Commands   Shard = "commands"   // verify, replay, cleanup, drain and the other operator commands
	Sources    Shard = "sources"    // polling, WAL messages, snapshots and Debezium's files
	Stalls     Shard = "stalls"     // locks, refused logins and silent connections that a running relay waits for
	Limits     Shard = "limits"     // large data and hostile input, with bounds on memory
	Timing     Shard = "timing"     // bounds on wall time; few tests run at once
	Chaos      Shard = "chaos"      // the chaos test, conformance, drills and all simulator seeds
	Compatible Shard = "compatible" // a real Debezium, and the examples in other languages
	Clients    Shard = "clients"    // the Python package and the Spring starter: their own tests, pages and bookmarks
	Packages   Shard = "packages"   // the failures, batches and alerts of each framework
	Builds     Shard = "builds"     // the image, a release, mutants and the test kit's own servers
	Upgrade    Shard = "upgrade"    // upgrades from earlier versions of walpost
	Recipes    Shard = "recipes"    // the procedures of the manual, taken from their pages
	Routine    Shard = "routine"    // a DBA's routine work, which must stop nothing and ask nothing
	Soak       Shard = "soak"       // millions of events with cleanup, and a lost slot among them
)

// shards are the names that Env accepts.
var shards = []Shard{
	Core, Gaps, Postgres, Failover, Kafka, Brokers, Partitions, Commands, Sources, Stalls, Limits,
	Timing, Chaos, Compatible, Clients, Packages, Builds, Upgrade, Recipes, Routine, Soak,
}

// Long skips the test unless its shard is enabled. It fails the test if Env names no shard.
func Long(t testing.TB, shard Shard) {
	t.Helper()
	chosen := Shard(os.Getenv(Env))
	if Enabled() && chosen != "1" && !slices.Contains(shards, chosen) {
		t.Fatalf("%s=%s: the value must be 1 or one of %v", Env, chosen, shards)
	}
	if !Enabled() || chosen != "1" && chosen != shard {
		t.Skipf("tier 2: run \".ci/run long %s\", or set %s=%[1]s", shard, Env)
	}
}

// Enabled reports whether tier 2 runs. It is for tests that do more work there.
func Enabled() bool { return os.Getenv(Env) != "" && !testing.Short() }
