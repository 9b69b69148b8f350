// Package client talks to a Kafka cluster. It owns the connections, logins, metadata and error
// classification, and the requests that only read. Commands use it directly; package sink builds its
// producer on it.
//
//   - client.go has [Client], its options and its retry policy.
//   - connections.go, transport.go, responsetimeout.go and routing.go adapt kafka-go's transport.
//   - security.go, oauth.go and certificate.go log in.
//   - identity.go and guard.go keep requests from reaching another cluster at the same addresses.
//   - classify.go, codes.go and hints.go turn an error into a [Verdict], errors.go into a message.
//   - metadata.go, offsets.go, fetch.go, lastvalues.go, settings.go, group.go and topicids.go send the requests.
//   - inspect.go and inspect_topics.go gather the facts for "walpost check".
//
// # Undocumented behaviour of kafka-go
//
// walpost relies on the following. Each entry ends with the tests that notice a change, so run them when you
// upgrade kafka-go. A test of another package is preceded by its directory.
//
// Metadata and routing:
//   - The transport answers Metadata from its cache, unless a Splitter or RawExchanger hides the type: TestKafkaGoMetadataCache.
//   - An empty, non-nil MetadataTopics caches no topic: sink.TestForeignTopicsAreNotAskedFor.
//   - Any CreateTopics response, even one merged from no requests, refreshes the cache before it is returned:
//     TestKafkaGoMetadataCache, sink.TestControllerGone.
//   - Other requests are sent although the cache has failed to load: sink.TestFirstLookInVain.
//   - A BrokerMessage is routed by id alone. A negative id selects a bootstrap connection, and an unknown one
//     fails with BrokerNotAvailable before anything is sent: TestKafkaGoRoutesByBrokerID.
//   - A failed coordinator lookup sends the request to a bootstrap broker: TestKafkaGoWithoutCoordinator.
//
// Connections:
//   - RawExchange gets a *protocol.Conn that has the dialed connection's RemoteAddr and allows nested round trips:
//     TestKafkaGoLendsConnections, sink.TestAddressLeadsElsewhere.
//   - Required gets the negotiated versions. The exchange has the connection to itself and outlives its context.
//     An error closes the connection, and a nil response returns it to the pool: TestKafkaGoLendsConnections.
//   - Prepare is called before RawExchange: TestPrefetch.
//   - DialTimeout also limits a connection's first response, and MetadataTTL the cache's request: TestKafkaGoTimeouts.
//
// Encoding:
//   - RegisterOverride accepts our own type key, and the encoder skips unexported fields: TestLeaderRequestsAreTheLibrarys.
//   - The two fields of a Heartbeat response are decoded in the wrong order: TestKafkaGoSwapsHeartbeatFields.
//   - Responses are decoded by their struct tags, and allocate what package responsecheck predicts:
//     internal/kafka/responsecheck.TestEveryVersion, internal/kafka/responsecheck.TestDamagedAnswers.
//   - The snappy codec reads raw and xerial-framed data: TestKafkaGoReadsBothSnappyFormats.
//
// Errors:
//   - An error starts with the method's name. A refused login wraps the code and keeps the broker's message: TestKafkaGoLoginError.
//
// The consumer in outbox/outboxkafka:
//   - Fetch returns a *protocol.RecordStream only if the response has batches: outbox/outboxkafka.TestAnswersWithoutRecords.
//   - ListOffsets returns an offset found by time as a key of Offsets, and a negative key if there is none:
//     outbox/outboxkafka.TestPartitionAddedLater, outbox/outboxkafka.TestStartAtTheEnd.
//   - ConsumerGroup, which another member of the group may use, reads version 0 of subscriptions and assignments: outbox/outboxkafka.TestGroupWithOlderRunner.
package client
