package client

import (
	"context"
	"io"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/findcoordinator"
)

// Coordinator remembers the coordinator of one transactional id for a series of requests. kafka-go would look it
// up before each of them. The zero value is ready for use by one goroutine.
type Coordinator struct {
	broker leader
	known  bool
	failed bool // WarmUp's result may be outdated too
}

type coordinatorKey struct{}

// Pin returns a context whose transactional requests go to the remembered broker.
func (c *Coordinator) Pin(ctx context.Context) context.Context {
	return context.WithValue(ctx, coordinatorKey{}, c)
}

// Forget makes the next request look the coordinator up. Call it after a failure.
func (c *Coordinator) Forget() { c.known, c.failed = false, true }

// routePinned addresses a transactional request to the context's Coordinator, if there is one. Without one, a plain
// InitProducerId goes to a bootstrap connection, because kafka-go would look up a transaction coordinator even for that.
func (c *connections) routePinned(ctx context.Context, request kafka.Request) (kafka.Request, error) {
	pinned, _ := ctx.Value(coordinatorKey{}).(*Coordinator)
	message, ok := request.(protocol.TransactionalMessage)
	if ok && message.Transaction() == "" && pinned == nil {
		return addressed{request, anyBroker}, nil
	}
	if pinned == nil || !ok || message.Transaction() == "" {
		return request, nil
	}
	of := coordinated{kafka.CoordinatorKeyTypeTransaction, message.Transaction()}
	if !pinned.known && !pinned.failed {
		pinned.broker, pinned.known = c.warmResults().coordinators[of]
	}
	if !pinned.known {
		broker, err := c.findCoordinator(ctx, of)
		if err != nil {
			return nil, err
		}
		pinned.broker, pinned.known = broker, broker != anyBroker
	}
	return addressed{request, pinned.broker}, nil
}

// coordinated is a group or a transactional id.
type coordinated struct {
	kind kafka.CoordinatorKeyType
	id   string
}

// findCoordinator returns anyBroker if it finds none. That broker's response to a request reports the cause.
func (c *connections) findCoordinator(ctx context.Context, of coordinated) (leader, error) {
	response, err := c.roundTrip(ctx, &findcoordinator.Request{Key: of.id, KeyType: int8(of.kind)})
	if err != nil {
		return anyBroker, err
	}
	found := response.(*findcoordinator.Response)
	if found.ErrorCode != 0 {
		return anyBroker, nil
	}
	return leader(found.NodeID), nil
}

// anyBroker routes a request to a bootstrap connection.
const anyBroker leader = -1

// addressed sends one of kafka-go's own requests to a given broker.
type addressed struct {
	protocol.Message
	leader
}

// Required implements protocol.RawExchanger.
func (addressed) Required(map[protocol.ApiKey]int16) bool { return true }

// RawExchange implements protocol.RawExchanger.
func (r addressed) RawExchange(rw io.ReadWriter) (protocol.Message, error) {
	return rw.(*protocol.Conn).RoundTrip(r.Message)
}
