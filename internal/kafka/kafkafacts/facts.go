// Package kafkafacts holds what a read-only inspection of a Kafka cluster finds. Package client fills these types
// and package diagnose judges them.
package kafkafacts

import "crypto/x509"

// Wanted names the resources to inspect.
type Wanted struct {
	Topics []string
	// Matches selects existing topics to inspect when Topics is empty. It may be nil.
	Matches         func(topic string) bool
	TransactionalID string
	Group           string
}

// Step is one stage of connecting to a broker.
type Step int

// The stages, in order.
const (
	DNS Step = iota
	TCP
	TLS
	Login
	Connected
)

// Broker is one configured or advertised address.
type Broker struct {
	Address    string
	Advertised bool
	Reached    Step  // the stage that failed, or Connected
	Err        error // why it failed; it has a Hint method

	IPs        []string
	Remote     string              // the address that accepted the connection
	TLSVersion string              // empty without TLS
	Chain      []*x509.Certificate // the broker's, leaf first
	ClusterID  string
}

// Access is the brokers' answer to whether an operation is allowed.
type Access struct {
	Allowed int      // brokers that allow it
	Denied  []string // addresses of brokers that deny it
}

// Known reports whether any broker answered.
func (a Access) Known() bool { return a.Allowed > 0 || len(a.Denied) > 0 }

// Add records one broker's answer.
func (a *Access) Add(address string, allowed bool) {
	if allowed {
		a.Allowed++
	} else {
		a.Denied = append(a.Denied, address)
	}
}

// Topic is the state of one topic.
type Topic struct {
	Name    string
	Missing bool
	Hidden  bool  // the principal may not describe it
	Err     error // any other error of the broker

	Partitions int
	Replicas   int               // the fewest of any partition
	InSync     int               // the fewest of any partition
	Leaderless int               // partitions without a leader
	Configs    map[string]string // empty if the broker does not show them

	Write, Read, DescribeConfigs, Create Access
}

// Cluster is the result of an inspection.
type Cluster struct {
	Brokers           []Broker
	ClientCertificate *x509.Certificate // nil if there is none, or it is unusable
	CertificateErr    error

	// The remaining fields are set only if a broker is Connected.
	Err        error // why the cluster cannot serve a relay, or could not be inspected
	Topics     []Topic
	Matched    bool   // Topics come from Wanted.Matches
	AutoCreate string // auto.create.topics.enable; empty if the broker does not show it
	NoFence    string // why the relay uses no fence, so that TransactionalID was not queried; empty if it uses one

	TransactionalID, Group Access
}
