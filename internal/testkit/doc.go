// Package testkit gives tests real servers. The tests of a package share one Kafka at
// the same time, and PostgreSQL servers one after the other. Tests that stop, kill or
// freeze a server get a private one.
//
// A package that uses it calls Main from its TestMain. Main closes the shared
// servers, says which ones were used, and fails the run if a goroutine is left.
//
// Where a server comes from, in this order, and said in the output:
//
//   - the environment: WALPOST_TEST_DSN (a superuser's), WALPOST_TEST_BROKERS
//     (host:port, separated by commas); shared servers only
//   - the machine: installed PostgreSQL binaries of the wanted major version
//   - conda-forge, where there is micromamba: PostgreSQL, and a JDK and Maven if they are missing
//   - Maven artifacts: PostgreSQL 14 to 19, Kafka
//   - containers, where a Docker engine answers; shared servers only
//
// A server that cannot be had fails the test and says what to do. With -short
// such tests are skipped, and say so. For other tools, see Missing.
//
// A test waits for a seat before it gets a server, so that all test processes of the
// machine together do not overload it. Package tier keeps a test out of the default run.
//
// Other variables: WALPOST_TEST_PG chooses the major versions that Majors
// returns ("14,16" or "all"), and "19" also moves the tests that ask for 18 there;
// WALPOST_TEST_KAFKA an older Kafka ("2.8" or "3.9");
// WALPOST_TEST_DOCKER the folder with Docker's programs; WALPOST_TEST_CACHE is the folder of unpacked
// binaries; WALPOST_TEST_LOG is a file to which the servers that were used are
// appended, because go test shows no output of packages that pass.
//
// A test starts the relay with package relaytest, which checks its log for races, panics and keys.
//
// The parts below can be used without a *testing.T: pgserver, kafkaserver, topic,
// proxy, tap (reads along in replication sessions), runner (the relay's process), judge (what
// has arrived) and tool (the main function of a program). Package must is for tests that need
// no server, too. Nothing here may be imported by the product.
package testkit
