package outboxkafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
)

// These patterns keep the separators of RFC 7628 out of a login message.
var (
	tokenPattern          = regexp.MustCompile(`^[!-~]+$`)
	extensionNamePattern  = regexp.MustCompile(`^[A-Za-z]+$`)
	extensionValuePattern = regexp.MustCompile(`^[ -~\t\r\n]+$`)
)

// OAuthBearer returns the SASL mechanism OAUTHBEARER, for the SASLMechanism of Options.Dialer. Use it with TLS.
//
// token is called for each new connection, also concurrently, so it should cache a token until shortly before
// its expiry. Its errors are logged and retried. A token that the broker refuses is treated like a wrong password.
// extensions are SASL extensions, such as Confluent Cloud's logicalCluster, and may be nil.
func OAuthBearer(token func(context.Context) (string, error), extensions map[string]string) sasl.Mechanism {
	return &oauthBearer{token: token, extensions: maps.Clone(extensions)}
}

type oauthBearer struct {
	token      func(context.Context) (string, error)
	extensions map[string]string
}

func (*oauthBearer) Name() string { return "OAUTHBEARER" }

// Start returns the client's only message.
func (o *oauthBearer) Start(ctx context.Context) (sasl.StateMachine, []byte, error) {
	if err := o.validate(); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", kafka.SASLAuthenticationFailed, err)
	}
	token, err := o.token(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("get a token for Kafka: %w", err)
	}
	if !tokenPattern.MatchString(token) {
		return nil, nil, errors.New("the token for Kafka is empty, or contains white space or other invalid characters")
	}
	message := fmt.Appendf(nil, "n,,\x01auth=Bearer %s\x01", token)
	for _, name := range slices.Sorted(maps.Keys(o.extensions)) {
		message = fmt.Appendf(message, "%s=%s\x01", name, o.extensions[name])
	}
	return o, append(message, '\x01'), nil
}

// Next reads the broker's answer, which is empty unless it gives the reason for a refusal.
func (*oauthBearer) Next(_ context.Context, challenge []byte) (done bool, response []byte, err error) {
	if len(challenge) > 0 {
		return false, nil, fmt.Errorf("%w: the broker refused the token: %.300s", kafka.SASLAuthenticationFailed, challenge)
	}
	return true, nil, nil
}

func (o *oauthBearer) validate() error {
	if o.token == nil {
		return errors.New("the token function is nil")
	}
	for name, value := range o.extensions {
		if name == "auth" || !extensionNamePattern.MatchString(name) || !extensionValuePattern.MatchString(value) {
			return fmt.Errorf(`invalid SASL extension %q: its name must be letters other than "auth", and its value printable ASCII`, name)
		}
	}
	return nil
}
