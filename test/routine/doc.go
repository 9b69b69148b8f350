// Package routine checks that a DBA's routine work stops nothing and asks nothing.
//
// operations_test.go lists the work, and is the only file that a new operation changes. Each operation runs under load
// against the set-ups of setups_test.go, on PostgreSQL 14 and 18, once beside a live relay and once while the relay is
// stopped. Afterwards, and without an operator, the relay must be ready, "walpost status" must exit with 0, each event
// must have arrived once and in order, and cleanup must still delete the expired rows and no others.
//
// The combinations run side by side, each on its own PostgreSQL server, and share one Kafka broker. The operations of a
// combination share its installation, which is rebuilt after a failure. No operation depends on an earlier one.
//
// Tests are named SETUP/VERSION/MODE/OPERATION, and an empty part selects all:
//
//	WALPOST_TEST_LONG=1 go test ./test/routine -run 'TestRoutine/partitioned/14/stopped/reattach_default'
//	WALPOST_TEST_LONG=1 go test ./test/routine -run 'TestRoutine////vacuum_full'
package routine
