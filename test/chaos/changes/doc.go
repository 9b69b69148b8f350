// Package changes is the mode of the chaos test in which people change things, and no machine fails.
//
//	go run ./test/chaos -changes -rounds 100 -seed 1
//
// Each round has its own PostgreSQL, topic and relay, so rounds run side by side and a failure affects no other.
// The seed and the round's number determine the relay's role, its configuration, and three changes, but not their
// exact timing. The relay may be stopped or killed before each change. An application writes to every table throughout.
// While a relay recovers from a lost slot by itself, a second fault can strike; with -second-faults, every round has one.
//
// After some changes, and after the last one, an operator runs "walpost status" and takes the next step of its first
// finding, until there is none. The judge then compares the application's commits with the topic:
//
//   - An event may be missing only if a gap of its table and position is open or was given up.
//   - An event may be doubled or reordered only if a finding has warned of that. A gap is no such warning.
//   - One table is never changed. Its events may wait only as long as a backfill may pause the stream, plus -slack.
//     Time without a relay, a slot or a publication does not count.
//
// A round also fails if the operator is stuck: the next steps do not lead to a healthy status within -patience.
//
// Every fifth round instead runs two relays, and adds eight tenants whose first events precede the publication. It also
// fails if a relay exits, or records a gap for any other reason.
//
// A round takes about 10 s of CPU time. On a busy machine, lower -parallel or raise -slack, or waits fail it.
//
// Two limits of the product shape the rounds. Polling takes one table and no connector's file, so only rounds with
// a single table switch the source. And an unpublished table is dropped only after a relay could have noticed it.
package changes
