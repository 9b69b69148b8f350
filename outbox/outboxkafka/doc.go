// Package outboxkafka applies the events of Kafka topics with a consumer group, by
// kafka-go. One call is a whole service:
//
//	err := outboxkafka.Run(ctx, pool, outboxkafka.Options{
//		Brokers:  []string{"kafka:9092"},
//		Group:    "billing",
//		Topics:   []string{"outbox.event.order"},
//		Handler:  bill,
//		Consumer: outbox.ConsumerOptions{FirstVersion: outbox.FirstOne},
//	})
//
// The handler gets each event once, in the order of its aggregate, with a
// transaction: what it does there is committed together with the note that the event
// has been applied. The tables for these notes are made if they are not there.
//
// FirstOne is for a new group whose topics still have the first event of each aggregate. Then no
// beginning is passed over when partitions are added. Leave it out where they have lost some.
//
// # When something fails
//
// An error of the handler says that something which it needs is away. Its partition
// waits, the event comes again with back-off, and the other partitions go on; nothing
// is lost, however long it takes. An error that is the event's own fault is wrapped in
// outbox.Permanent: then the event is parked, later events of its aggregate wait
// behind it, and everything else goes on. Parked events are tried again by
// themselves, at first after a minute, later every hour, and are logged each time.
// Runner.Consumer lists them and discards one, and so does SQL:
//
//	select * from parked_events where resolved_at is null;
//
// A panic of the handler ends the process, as in any goroutine. Nothing of its event is committed.
// An event that has ended the process several times is parked, unless Consumer.SharedName is set.
// Such an event is not tried again by itself: call Resume of Runner.Consumer when the handler is mended.
//
// Each partition holds a connection of the pool while its handler runs. So a handler must not query
// that pool: all connections may be held by handlers that wait for one. Use tx, or a second pool.
//
// # How it works
//
// Each partition that the group assigns has a lane of its own: fetch, process,
// and then mark the offset, which is committed a little later for all lanes
// together. So an offset is never committed before its event has been dealt with
// durably (applied, skipped, or parked), and whatever ends a process, its
// events come again and are known again.
//
// When partitions are taken away, or Run's context ends, each lane finishes what
// it has under way within Options.Drain, drops what it had fetched, and commits;
// only then the member joins again or leaves. A member that lost its partitions
// without noticing may work on an event at the same time as the new owner: the
// database lets one of them wait for the other, and the event is applied once.
//
// A handler that does not end with its context loses its connection some seconds later, and the
// member goes on without it. An event that is under way for a minute is logged. Where a whole process is frozen, or
// its machine is gone, only the server can end the transaction: docs/contract.md has the settings.
//
// Memory is bounded by Options.MaxBytes over all lanes: each has one fetch in
// work and one waiting. Kafka returns a whole batch even when it is larger, and
// compressed batches grow when they are read; a topic's max.message.bytes bounds
// the former.
//
// Records of transactions that were aborted are read, too: an event is committed
// in PostgreSQL before it is published, whatever becomes of the publisher.
//
// All members of a group use this package, or kafka-go: it cannot read the subscriptions of other
// clients. With such a member, the result depends on which member leads the group. Either no member gets
// partitions, or the other client gets them, and this package never sees the events that it reads. To
// change the client of a group, stop all its members, and then start the new ones: they go on at the
// group's offsets.
//
// What it does not do: create topics, or publish. Each partition uses one connection
// to its leader.
package outboxkafka
