package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"

	"github.com/walpost/walpost/internal/base/problem"
)

// OAuth configures the SASL mechanism OAUTHBEARER.
type OAuth struct {
	// Token is called for each connection, so it should cache. Its error is shown to operators.
	// The error may have the methods Hint() string and Passing() bool; without the latter it counts as passing.
	Token func(context.Context) (string, error)
	// Refused is called when a broker refuses a token, and returns the hint for that error. It may be nil.
	Refused func() string
	// Extensions are sent with the token (RFC 7628).
	Extensions map[string]string
}

// tokenTimeout is shorter than the request timeouts, so that a hanging token service is not reported as a silent broker.
const tokenTimeout = 1500 * time.Millisecond

type oauthBearer struct{ *OAuth }

// Name implements sasl.Mechanism.
func (oauthBearer) Name() string { return "OAUTHBEARER" }

// Start implements sasl.Mechanism.
func (m oauthBearer) Start(ctx context.Context) (sasl.StateMachine, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, tokenTimeout)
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

// Next implements sasl.StateMachine. An empty challenge means success. Any other is a refusal, which the
// client acknowledges and the broker then repeats as an error (RFC 7628).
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

// tokenError reports that no token could be obtained. It does not unwrap, so that a network error of the
// token service is not mistaken for one of the broker.
type tokenError struct{ cause error }

func (e *tokenError) Error() string { return e.cause.Error() }

func (e *tokenError) verdict() Verdict {
	v := Verdict{Class: Passing, Reason: ReasonTokenService, Hint: problem.Do("check the token service")}
	var kind problem.Classified
	if errors.As(e.cause, &kind) && !kind.Passing() {
		v.Class = Permanent
	}
	v.Hint = problem.RemedyOr(e.cause, v.Hint)
	return v
}

// tokenRefusedError is SASL_AUTHENTICATION_FAILED after a login with a token.
type tokenRefusedError struct {
	err  error // from kafka-go
	hint string
}

func (e *tokenRefusedError) Error() string {
	return reword(e.err.Error(), kafka.SASLAuthenticationFailed, "the broker refuses the token")
}

// Unwrap returns the cause.
func (e *tokenRefusedError) Unwrap() error { return e.err }

// explain turns a failed login into a *tokenRefusedError. If o is nil, it returns err unchanged.
func (o *OAuth) explain(err error) error {
	if o == nil || !errors.Is(err, kafka.SASLAuthenticationFailed) {
		return err
	}
	if o.Refused == nil {
		return &tokenRefusedError{err, "check the broker's log for the reason"}
	}
	return &tokenRefusedError{err, o.Refused()}
}
