// Package connectorconfig reads the configuration of a Debezium PostgreSQL connector
// with an outbox router, in the forms in which people keep it: docs/reference/debezium.md
// has the list.
//
// It guarantees that the report names every key. One table says for each key whether
// walpost does what Debezium does (honoured), does not need it (ignored, with the
// reason), or cannot run with it (refused, with what to do). A key that is in no table
// is ignored, as Debezium and Connect do. If it looks misspelt, it is the first note of
// the report: a misspelt option is the usual cause of records in the wrong form. A
// setting that decides about bytes and has no default, such as a converter, is never
// guessed. Secrets leave the package only in the Spec and its Overlay, never in a
// report, an error or a converted file.
//
// The package connects to nothing. Package start checks what depends on tables and
// columns.
//
// # Supporting a new Debezium version
//
// Record the corpora with the new version, and store the results that differ. TestCorpora
// fails until walpost reproduces them. If the
// connector does not start, update Kafka Connect in internal/testkit/debezium/pom.xml.
//
//	go run ./test/compat -debezium 3.8.0.Final -regenerate test/compat/testdata -out /tmp/new
//	go run ./test/compat -import /tmp/new -unlike test/compat/testdata -out test/compat/versions/3.8.0
//
// List the plugin's keys, and add each new one to testdata/keys.tsv with a tab and the
// version. TestEveryKey fails until every key has a rule.
//
//	curl -s http://CONNECT:8083/connector-plugins/PostgresConnector/config | jq -r '.[].name'
//
// That list omits the router's options. Look for changes in Debezium's repository:
//
//	git diff v3.7.1.Final..v3.8.0.Final -- '*/transforms/outbox/*' '*/converters/*'
//
// Add new options of the registry converters to testdata/registry-options.tsv.
// TestEveryRegistryOption fails until each has a rule.
//
// Run random and published configurations through both programs:
//
//	go run ./test/compat -debezium 3.8.0.Final -seed $RANDOM -random 40
//	go run ./test/compat -debezium 3.8.0.Final -configs test/compat/published -rows 20
//
// Add the version to parseVersion and patches. If consumers would notice no difference,
// make it DefaultVersion, and update pom.xml and options.go in internal/testkit/debezium.
package connectorconfig
