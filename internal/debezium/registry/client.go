package registry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

const (
	// patience is how long a request may take, as in Confluent's client. The whole stream waits meanwhile.
	patience = time.Minute
	// overdue is when a wait is reported, and the next address is asked too.
	overdue = 5 * time.Second
)

// errOverdue is what a caller is told while it waits.
var errOverdue = fmt.Errorf("no response for %s", overdue)

// maxAnswer bounds what is read of a registry's answer.
const maxAnswer = 1 << 20

// errNoNumber is an answer that only looks like that of a registry.
var errNoNumber = errors.New("the registry's response contains no schema id")

// errNotImplemented is the status 501.
var errNotImplemented = errors.New("the registry returned HTTP 501")

// refusal is a response that rejects a request.
type refusal struct {
	status  int
	message string
	// outage says that it concerns the login or the route, and so every schema. Otherwise it will be the same next time.
	outage bool
}

func (e *refusal) Error() string { return e.message }

// isOutage reports whether a refusal is of the login, or comes from a proxy. Registries put an error_code in their own errors.
func isOutage(status int, hasErrorCode bool) bool {
	switch status {
	case http.StatusUnauthorized, http.StatusProxyAuthRequired:
		return true
	case http.StatusForbidden, http.StatusNotFound:
		return !hasErrorCode
	}
	return status < http.StatusBadRequest && !hasErrorCode
}

// refused says whether a status is an answer to the question, not a passing fault.
func refused(status int) bool {
	return status >= 300 && status < 500 && status != http.StatusRequestTimeout && status != http.StatusTooManyRequests
}

// client asks a registry. Of several addresses the first that answers is used.
type client struct {
	http       *http.Client
	bases      []string // each ends with a slash
	user, pass string
	token      string
	headers    []string             // names and values
	caller     *kafkaconnect.Caller // may be nil
	limit      time.Duration        // replaces patience, unless it is zero
}

// within returns a client that gives a request up after limit, and reports no wait.
func (c *client) within(limit time.Duration) client {
	quick := *c
	quick.limit = limit
	if c.caller != nil {
		quick.caller = &kafkaconnect.Caller{Context: c.caller.Context}
	}
	return quick
}

func (c *client) ask(method, path, body string, into any, headers ...string) (text []byte, err error) {
	text, err = c.askAll(func(ctx context.Context, base string) ([]byte, error) {
		return c.one(ctx, method, base+path, body, headers)
	})
	if err != nil || into == nil {
		return text, err
	}
	if err := json.Unmarshal(text, into); err != nil {
		return nil, fmt.Errorf("the response is not from a schema registry: %w", err)
	}
	return text, nil
}

// askOptional gets a resource that not every registry has, or shows to every account.
// Any refusal, also a proxy's, or an answer of another shape leaves into empty. Other failures are errors.
func (c *client) askOptional(path string, into any) error {
	text, err := c.ask(http.MethodGet, path, "", nil)
	if _, no := errors.AsType[*refusal](err); no || errors.Is(err, errNotImplemented) {
		return nil
	}
	if err == nil {
		_ = json.Unmarshal(text, into)
	}
	return err
}

func (c *client) one(ctx context.Context, method, address, body string, headers []string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	headers = append(headers[:len(headers):len(headers)], c.headers...)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	switch {
	case c.user != "":
		req.SetBasicAuth(c.user, c.pass)
	case c.token != "":
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	answer, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswer+1))
	good := answer.StatusCode < http.StatusMultipleChoices
	if good && len(text) > maxAnswer {
		return nil, errors.New("the registry's response exceeds 1 MiB")
	}
	if err != nil || good {
		return text, err
	}
	var said struct {
		Message string
		Code    json.RawMessage `json:"error_code"`
	}
	if json.Unmarshal(text, &said) != nil || said.Message == "" {
		said.Message = answer.Status
	}
	if refused(answer.StatusCode) {
		return nil, &refusal{status: answer.StatusCode, message: said.Message, outage: isOutage(answer.StatusCode, said.Code != nil)}
	}
	if answer.StatusCode == http.StatusNotImplemented {
		return nil, fmt.Errorf("%w: %s", errNotImplemented, said.Message)
	}
	return nil, fmt.Errorf("the registry returned HTTP %d: %s", answer.StatusCode, said.Message)
}
