// Package sink delivers records: to Kafka, or to a stream of JSON lines for
// trying things out.
//
// This package is a part of the relay. Applications that write or consume events need
// [github.com/walpost/walpost/outbox] instead.
//
// Its promise is the Sink interface's: per partition, records arrive in the
// order of Submit; a record is acked once it is on all in-sync replicas, or durable in
// quarantine; a record that cannot be delivered otherwise holds its partition. Nothing
// is ever dropped.
//
// docs/architecture.md has the invariants I1 to I13 of walpost. How this package keeps
// its part of them:
//
//   - I2 A partition has several batches in flight only while the broker is known to check their sequence
//     numbers (pipeline.go). After an unknown outcome the same records go again under the same sequence, so
//     that the broker recognises what it has. Where it refuses them instead, the partition is read before
//     they get a new epoch (readback.go).
//   - I7 Submit waits at Options.LimitBytes. Records above 1 MiB may take as much again, and a single one what it needs.
//   - I8 Key, value and headers are encoded once, in Submit, and every attempt sends
//     these bytes. Only the time may be set again, where a broker would refuse it.
//   - I11 What is found in Kafka counts as delivered only if a producer of ours wrote
//     it, or, where the writers are not known, if it has the same content.
//   - I13 Each lane notes its offset at the position that Cut announces, and Progress says whether the offsets are exact.
//
// Records wait in one queue per partition, called a lane (lane.go, queue.go), within one memory limit
// (buffer.go). obstacle.go decides whether a lane may send. Each broker has senders (sender.go) that
// encode the heads of many lanes into one request (request.go) and settle the response partition by
// partition (response.go). pace.go derives the number of requests and connections from the measured delay.
// topic.go follows topics, partitions and leaders.
//
// Before anything is sent, recover.go fences earlier relays (fence.go) and scans for what they have
// delivered (package dedup), which replay.go then skips. session.go owns the producer id. registrar.go,
// progress.go and producers.go store what the next relay needs for the same steps. In a backlog, frontier.go
// decides when the stored offsets may pass the scanned records. Without a fence, suspend.go stops the requests of a
// relay that may have a successor.
//
// With a Quarantine, records that Kafka refuses go there, followed by the later records of their key
// (quarantine.go, quarantine_writer.go, release.go). So do the records of a topic or partition that stays
// blocked: package isolation decides when, and isolate.go acts. A topic that has lost records can wait
// in the same way (lost.go, precheck.go, wait.go).
//
// Kafka.mu, "the mutex" in comments, guards all these parts. A part refers to the parts that it uses,
// never to Kafka; only the senders do.
//
// The package is only the producer. Commands read Kafka through the packages in internal/kafka, which also
// define the shared types: Partition, Header, Producer and Class are aliases, and a Hold's error is a client.Error.
//
// Why not the client library's Writer: it has no producer id and no sequence,
// so a retry repeats or overtakes; after it gave up on a batch it sends the
// next one of the same partition; and it hides which attempt failed how. The
// library still does connections, TLS, SASL, metadata and the wire format of
// other requests. Not records: its decoder copies them, and trusts their lengths. Of the
// relay's packages, only this one and those in internal/kafka use the library.
//
// Why not the producer of franz-go, which the tests use: the fence needs plain batches
// under the producer id of a transactional id, and the checkpoint needs each id
// before the first batch under it. A producer of a library decides both by itself.
//
// The package does not decide where a record goes (that is routing), and knows
// nothing of PostgreSQL.
package sink
