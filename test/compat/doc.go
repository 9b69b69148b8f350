// Compat compares walpost with the Debezium that it takes the place of, record
// by record, on real servers.
//
//	go run ./test/compat -golden DIR             # recorded corpora, one line each
//	go run ./test/compat -seed 1 -random 20      # random ones, both live
//	go run ./test/compat -configs DIR            # published ones: explained, and both live
//	go run ./test/compat -configs DIR -explain   # how many are accepted
//	go run ./test/compat -swap                   # Debezium, walpost, Debezium
//	go run ./test/compat -regenerate DIR         # record corpora again
//	go run ./test/compat -import DIR             # recorded elsewhere into our form
//
// With -debezium VERSION another one runs than that of the corpora. With -golden, walpost behaves as that one.
//
// Random configurations have irregular rows, snapshots and migrations, and every second one expands its
// payloads. With -keep DIR, Debezium's results are saved, so that -golden DIR reruns walpost alone.
//
// # A corpus
//
// A corpus is a table, rows, a connector's configuration, and what Debezium put
// on Kafka for them. It is a folder of table.sql (run before the connector
// starts), rows.sql (once its slot is active), connector.json, outcome.json (the
// task's state at the end, with its error) and records.jsonl; or one file of the
// same parts in testdata, where keys and values are text as far as they are text.
// Topics have 12 partitions. At a line "-- catch up" in rows.sql, the run waits for the relay.
// The folder versions has the results of other versions, where they differ from those in testdata.
//
// # What is compared
//
// Of each record topic, partition, key, value, all headers in their order, and
// timestamp; in each partition the order. Except:
//
//   - the value of __debezium.context.runId, which is new at every start: it has
//     to be a UUID of version 7
//   - a timestamp that is the connector's clock: it has to lie in the run
//   - the partition of a record without key, which is the producer's choice: such
//     records of a topic are compared in the order of their event ids
//   - positions and times of the run in a logical message's value
//   - the time in a heartbeat, and how many come: as many as the run has had time for
//
// A configuration counts as identical if nothing else differs. Before Debezium 3.8, an expanded array can vary
// between Debezium's own runs (variation.go). A configuration with only such differences counts as varying,
// and does not fail the run. Neither does one in which nothing differs but no record was compared, as when
// a side stops at the first row: it counts as empty. All others count as different.
//
// Where Debezium's task fails, walpost has to refuse the configuration or to hold
// at the row, and to say why; what it has published until then has to be what
// Debezium published, partition by partition, and nothing else. The same holds for a
// row that Debezium drops because of errors.tolerance=all.
//
// With -swap, Debezium is killed under load with unconfirmed records, walpost takes over its
// slot and is later stopped, and Debezium resumes without its old offset. No event may be
// lost or reordered, and duplicates are counted at each change.
//
// Package internal/debezium/connectorconfig has the steps for supporting a new Debezium version.
//
// It does not test how records survive crashes: chaos and conformance do.
package main
