package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/base/keystore"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/responsecheck"
)

// Class is what can be done about a failure.
type Class uint8

// The classes of failures.
const (
	Passing   Class = iota + 1 // transient: retry
	Poison                     // the record is refused until it or a setting changes
	Permanent                  // needs a change of configuration or ACLs
	Unknown                    // unclassified; treated as Permanent
	Fenced                     // another producer has taken over
)

func (c Class) String() string {
	switch c {
	case Passing:
		return "passing"
	case Poison:
		return "poison"
	case Permanent:
		return "permanent"
	case Fenced:
		return "fenced"
	default:
		return "unknown"
	}
}

// Verdict is the meaning of one failed request. Its methods rebuild Hint from the unexported fields, so
// call them before you change Hint yourself.
type Verdict struct {
	Class  Class
	Reason string          // a short, stable name for metrics and readiness
	Hint   *problem.Remedy // what an operator can do

	StaleMetadata  bool // refresh the metadata before the retry
	MaybeStored    bool // the broker may have stored the batch, so a retry must send the same records
	TooLarge       bool // a smaller batch may succeed
	SequenceLost   bool // the broker expects another sequence number: bump the epoch
	ReplicaTrouble bool // the partition's replicas are at fault: keep it out of other partitions' requests
	ReadingBack    bool // the broker refused the batch, and the sink is searching the partition for it

	timedOut       bool            // a connection failed because the broker did not respond
	remedy         *problem.Remedy // Hint without its opening condition, if it has one
	followerFormat string          // Hint with %s for the partition's followers, if it mentions them
}

// Reasons for failures that have no Kafka error code.
const (
	ReasonConnection     = "connection" // closed or timed out
	ReasonRefused        = "connection_refused"
	ReasonDNS            = "dns"
	ReasonAnotherCluster = "another_kafka"
	ReasonTokenService   = "token_service"
	ReasonLoginRate      = "login_rate"
	ReasonThrottled      = "THROTTLED"
)

var twoClusters = Verdict{Class: Permanent, Reason: "two_clusters", Hint: problem.Do("list only the brokers of one cluster in kafka.brokers")}

// Classify interprets an error of a request. After a transport error the outcome is unknown, unless the
// request cannot have been sent.
func Classify(err error) Verdict {
	var code kafka.Error
	var certificate *certificateError
	var noToken *tokenError
	var refusedToken *tokenRefusedError
	switch {
	case errors.As(err, &noToken):
		return noToken.verdict()
	case errors.Is(err, errLoginRate):
		return Verdict{Class: Passing, Reason: ReasonLoginRate, Hint: problem.If("this persists", "find the clients that reconnect most often, or use larger brokers")}
	case errors.As(err, &refusedToken):
		v := ClassifyCode(kafka.SASLAuthenticationFailed)
		v.Hint = problem.Plain(refusedToken.hint)
		return v
	case errors.As(err, new(*foreignError)):
		return Verdict{Class: Passing, Reason: ReasonAnotherCluster, StaleMetadata: true,
			Hint: problem.Do("point the address back at the original cluster").
				Or("If the new cluster replaces it permanently, stop the old one: walpost then switches over and reports what is missing")}
	case errors.Is(err, ErrNoProducers):
		return Verdict{Class: Permanent, Reason: "no_idempotent_producers",
			Hint: problem.Do("use a Kafka version or service tier that supports idempotent producers, which walpost requires")}
	case errors.As(err, new(*responsecheck.Error)):
		return Verdict{Class: Passing, Reason: "wrong_answer", MaybeStored: true, StaleMetadata: true,
			Hint: problem.Do("check that kafka.brokers and the broker's advertised.listeners point to a broker and that no proxy alters its responses").
				Or("if both are true, please report this as a bug")}
	case errors.As(err, new(*QuotaError)):
		return Verdict{Class: Passing, Reason: ReasonThrottled,
			Hint: problem.Do("raise the quota of walpost's principal or client id: consumer_byte_rate, or request_percentage")}
	case errors.As(err, &code):
		return ClassifyCode(code)
	case errors.Is(err, errNoBrokers):
		return Verdict{Class: Passing, Reason: "no_brokers", StaleMetadata: true,
			Hint: problem.Do("no action is needed if the broker has just started").
				Else("Otherwise the controller cannot reach it: check the broker's advertised.listeners and the controller's log")}
	case errors.As(err, &certificate):
		return Verdict{Class: Permanent, Reason: "tls", MaybeStored: true, Hint: problem.RemedyOf(certificate)}
	case isExpired(err):
		return Verdict{Class: Permanent, Reason: "tls", MaybeStored: true,
			Hint: problem.Do("renew the broker's certificate, or the CA in kafka.tls.ca_file").
				Or("if both are valid, correct this machine's clock")}
	case keystore.LacksHostnames(err):
		return Verdict{Class: Permanent, Reason: "tls", MaybeStored: true,
			Hint: problem.Do("the broker's certificate has no subject alternative names: set kafka.tls.skip_hostname_verify, " +
				"with the brokers' CA in kafka.tls.ca_file and without kafka.tls.server_name").Or("or reissue the certificate with such names")}
	case isTLS(err):
		return Verdict{Class: Permanent, Reason: "tls", MaybeStored: true,
			Hint: problem.Do("check kafka.tls: the CA, the server name and the listener's port").
				Then(`A "remote error" can mean that the broker requires a client certificate from an issuer in its truststore ` +
					"(kafka.tls.cert_file and key_file)")}
	case errors.As(err, new(*net.DNSError)):
		return Verdict{Class: Passing, Reason: ReasonDNS, StaleMetadata: true,
			Hint: problem.Do("check DNS on this host, or correct the host name in kafka.brokers or in the broker's advertised.listeners")}
	case errors.Is(err, syscall.ECONNREFUSED):
		return Verdict{Class: Passing, Reason: ReasonRefused, StaleMetadata: true,
			Hint: problem.Do("check that the broker is running and that kafka.brokers and its advertised.listeners match one of its listeners").
				Or("If it was removed permanently, update kafka.brokers and restart walpost")}
	}
	v := Verdict{Class: Passing, Reason: ReasonConnection, MaybeStored: true, StaleMetadata: true, remedy: problem.Do(wrongListener).Or(connectionLimit)}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		v.timedOut, v.remedy = true, problem.Do(silentBroker).Or("if it has never responded, %s", wrongListener)
	}
	v.Hint = v.remedy.Prefix(unlessItLasts)
	return v
}

// ClassifyCode interprets one of Kafka's error codes.
func ClassifyCode(code kafka.Error) Verdict {
	if v, ok := codes[int16(code)]; ok {
		return v
	}
	return Verdict{Class: Unknown, Reason: "KAFKA_ERROR_" + strconv.Itoa(int(code)), MaybeStored: true,
		Hint: problem.Do("check the broker's log for this error, and please report it as a bug")}
}

// IsCode reports whether reason names one of Kafka's error codes, which proves that a broker responded.
func IsCode(reason string) bool {
	for _, v := range codes {
		if v.Reason == reason {
			return true
		}
	}
	return false
}

// IsDialFailure reports whether reason means that no connection was established.
func IsDialFailure(reason string) bool { return reason == ReasonDNS || reason == ReasonRefused }

// ClosedByBroker reports whether the broker closed the connection.
func ClosedByBroker(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)
}

// IsKafkaError reports whether err certainly comes from Kafka.
func IsKafkaError(err error) bool {
	return errors.As(err, new(*Error)) || errors.As(err, new(*StalledError)) || errors.As(err, new(*QuotaError)) ||
		errors.As(err, new(kafka.Error)) || errors.As(err, new(networkError))
}

// IsPassing reports whether a retry may succeed without any change.
func IsPassing(err error) bool { return Classify(err).Class == Passing }

// IsDenied reports whether the principal lacks an ACL on a topic or on the cluster.
func IsDenied(err error) bool {
	return errors.Is(err, kafka.TopicAuthorizationFailed) || errors.Is(err, kafka.ClusterAuthorizationFailed)
}

// NoCoordinator reports whether a request found no group or transaction coordinator that serves it.
func NoCoordinator(err error) bool {
	return errors.Is(err, kafka.GroupLoadInProgress) || errors.Is(err, kafka.GroupCoordinatorNotAvailable) || errors.Is(err, kafka.NotCoordinatorForGroup)
}

func isTLS(err error) bool {
	var op *net.OpError
	return errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(x509.UnknownAuthorityError)) ||
		errors.As(err, new(x509.HostnameError)) || errors.As(err, new(tls.RecordHeaderError)) || errors.As(err, new(tls.AlertError)) ||
		errors.As(err, &op) && op.Op == "remote error" ||
		strings.Contains(err.Error(), "expecting TLS") // kafka-go has no type for this
}

func isExpired(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return ok && invalid.Reason == x509.Expired
}
