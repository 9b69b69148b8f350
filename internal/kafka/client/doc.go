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
package client
