package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// response is the result of a request to one address.
type response struct {
	text []byte
	err  error
}

// askAll returns the first answer of any address. It asks the next address when one has failed or is overdue, and
// keeps waiting for the overdue ones. If all fail, a refusal is preferred, because an optional lookup can do with it.
func (c *client) askAll(request func(ctx context.Context, base string) ([]byte, error)) ([]byte, error) {
	caller := cmp.Or(c.caller, &kafkaconnect.Caller{})
	limit := cmp.Or(c.limit, patience)
	ctx, cancel := context.WithTimeoutCause(cmp.Or(caller.Context, context.Background()), limit, fmt.Errorf("no response for %s", limit))
	defer cancel()
	responses := make(chan response, len(c.bases))
	onSlow := caller.OnSlow
	var denied, failed error
	for asked, answered := 0, 0; answered < len(c.bases); {
		if asked < len(c.bases) {
			base := c.bases[asked]
			asked++
			go func() {
				text, err := request(ctx, base)
				responses <- response{text, err}
			}()
		}
		select {
		case r := <-responses:
			no, isRefusal := errors.AsType[*refusal](r.err)
			switch {
			case r.err == nil, isRefusal && !no.outage:
				return r.text, r.err
			case isRefusal:
				denied = r.err
			}
			failed = r.err
			answered++
		case <-time.After(overdue):
			if onSlow != nil {
				defer onSlow(errOverdue)()
				onSlow = nil
			}
		case <-ctx.Done(): // a request for a token ignores ctx
			return nil, cmp.Or(denied, context.Cause(ctx))
		}
	}
	return nil, cmp.Or(denied, failed)
}
