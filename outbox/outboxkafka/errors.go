package outboxkafka

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
)

// lastError is the latest error of a repeated operation, and the start of its unbroken failures.
type lastError struct {
	err   error
	since time.Time
}

// update records a result, and reports whether it is an error that differs from the previous one.
func (l *lastError) update(err error) bool {
	if err == nil {
		*l = lastError{}
		return false
	}
	differs := l.err == nil || l.err.Error() != err.Error()
	*l = lastError{err, cmp.Or(l.since, time.Now())}
	return differs
}

// errorAttrs returns an error and its hint as log attributes.
func errorAttrs(err error) []any {
	attrs := []any{"err", err}
	var hinted interface{ Hint() string }
	if errors.As(err, &hinted) && hinted.Hint() != "" {
		attrs = append(attrs, "hint", hinted.Hint())
	}
	return attrs
}

const (
	loginHint     = "check the dialer's SASL mechanism, and its user and password or its token"
	brokerLogHint = "see the broker's log"
	oneClientHint = "use a separate group for each Kafka client library; to switch libraries, stop all members of the group first"
)

// refusalHints has a hint for each of Kafka's errors that waiting does not resolve.
var refusalHints = map[kafka.Error]string{
	kafka.SASLAuthenticationFailed:   loginHint,
	kafka.UnsupportedSASLMechanism:   loginHint,
	kafka.IllegalSASLState:           loginHint,
	kafka.GroupAuthorizationFailed:   "add an ACL that allows the user READ on the group",
	kafka.TopicAuthorizationFailed:   "add ACLs that allow the user READ and DESCRIBE on the topics",
	kafka.InvalidSessionTimeout:      "keep the session timeout between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms",
	kafka.InconsistentGroupProtocol:  "configure a common balancer on all members of the group; " + oneClientHint,
	kafka.ClusterAuthorizationFailed: brokerLogHint,
	kafka.InvalidGroupId:             brokerLogHint,
	kafka.UnsupportedVersion:         brokerLogHint,
	kafka.InvalidTopic:               brokerLogHint,
}

// refusal returns the error that ends Run, or nil if err is nil or temporary.
func (r *Runner) refusal(action string, err error) error {
	var code kafka.Error
	if !errors.As(err, &code) || refusalHints[code] == "" || isLoginRateLimit(err) {
		return nil
	}
	return &outbox.Error{Text: fmt.Sprintf("runner of group %q: %s", r.opt.Group, action), HintText: refusalHints[code], Err: err}
}

// isLoginRateLimit reports whether err is the authentication failure with which Amazon MSK limits new connections.
func isLoginRateLimit(err error) bool {
	return errors.Is(err, kafka.SASLAuthenticationFailed) && strings.Contains(err.Error(), "Too many connects")
}

// explainClosedConnection names the dialer's missing settings as a likely cause.
// A broker that requires SASL or TLS closes the connection without a reason.
func (r *Runner) explainClosedConnection(err error) error {
	var unset []string
	if r.opt.Dialer.SASLMechanism == nil {
		unset = append(unset, "SASLMechanism")
	}
	if r.opt.Dialer.TLS == nil {
		unset = append(unset, "TLS")
	}
	if !isClosedByPeer(err) || len(unset) == 0 {
		return err
	}
	hint := "unless the broker is down, it probably requires a setting that Options.Dialer lacks: " + strings.Join(unset, " or ")
	return &outbox.Error{Text: "the connection was closed", HintText: hint, Err: err}
}
