package sink

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
)

// TokenService is the Reason of a hold while no token can be obtained. Kafka is not at fault.
const TokenService = "token_service"

// OAuth is the login of the SASL mechanism OAUTHBEARER.
type OAuth struct {
	// Token is called for each connection, so it should cache. Its error is shown to operators.
	// The error may have the methods Hint() string and Passing() bool; without the latter it counts as passing.
	Token func(context.Context) (string, error)
	// Refused is called when a broker refuses a token, and returns the hint for that error. It may be nil.
	Refused func() string
	// Extensions are sent with the token (RFC 7628).
	Extensions map[string]string
}

// tokenWait is shorter than the timeouts of requests, so that a token service that hangs is not reported as a silent broker.
const tokenWait = 1500 * time.Millisecond

type oauthBearer struct{ *OAuth }

// Name implements sasl.Mechanism.
func (oauthBearer) Name() string { return "OAUTHBEARER" }

// Start implements sasl.Mechanism.
func (m oauthBearer) Start(ctx context.Context) (sasl.StateMachine, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, tokenWait)
	defer cancel()
	token, err := m.Token(ctx)
	if err != nil {
		return nil, nil, &tokenError{err}
	}
	fields := []string{"n,,", "auth=Bearer " + token}
	for _, name := range slices.Sorted(maps.Keys(m.Extensions)) {
		fields = append(fields, name+"="+m.Extensions[name])
	}
	return &oauthExchange{}, []byte(strings.Join(fields, "\x01") + "\x01\x01"), nil
}

type oauthExchange struct{ refused bool }

// Next implements sasl.StateMachine. An empty answer is success. Any other is a refusal, which
// the client acknowledges, and which the broker then repeats as an error.
func (x *oauthExchange) Next(_ context.Context, challenge []byte) (bool, []byte, error) {
	switch {
	case x.refused:
		return false, nil, kafka.SASLAuthenticationFailed
	case len(challenge) == 0:
		return true, nil, nil
	}
	x.refused = true
	return false, []byte{1}, nil
}

// tokenError says that there is no token. It hides its cause, which is not about the broker's connection.
type tokenError struct{ cause error }

func (e *tokenError) Error() string { return e.cause.Error() }

func (e *tokenError) verdict() verdict {
	v := verdict{class: Passing, reason: TokenService, hint: "check the token service"}
	var kind interface{ Passing() bool }
	if errors.As(e.cause, &kind) && !kind.Passing() {
		v.class = Permanent
	}
	var hinted interface{ Hint() string }
	if errors.As(e.cause, &hinted) {
		v.hint = hinted.Hint()
	}
	return v
}

// tokenRefusedError is SASL_AUTHENTICATION_FAILED for a token.
type tokenRefusedError struct {
	err  error
	hint string
}

func (e *tokenRefusedError) Error() string {
	return strings.Replace(e.err.Error(), kafka.SASLAuthenticationFailed.Error(), "the broker refuses the token", 1)
}

// Unwrap gives the cause.
func (e *tokenRefusedError) Unwrap() error { return e.err }

func (e *tokenRefusedError) verdict() verdict {
	v := verdictOf(kafka.SASLAuthenticationFailed)
	v.hint = e.hint
	return v
}

// explain marks a broker's refusal of a token. o may be nil.
func (o *OAuth) explain(err error) error {
	if o == nil || !errors.Is(err, kafka.SASLAuthenticationFailed) {
		return err
	}
	if o.Refused == nil {
		return &tokenRefusedError{err, "check the broker's log for the reason"}
	}
	return &tokenRefusedError{err, o.Refused()}
}
