package client

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/produce"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// ProduceConn is a connection borrowed from the pool, on which several Produce requests can be in flight.
// The broker handles them in order. kafka-go itself would send each on another connection.
//
// One goroutine may call Send while another calls Receive.
type ProduceConn struct {
	conn      *protocol.Conn
	pool      *connections
	transport *transport
	version   int16
	sent      int32 // the last correlation id; responsecheck compares it with the response

	decided  atomic.Bool // kafka-go has delivered the connection, or Borrow has given up
	lent     context.CancelFunc
	released chan error // carries the reason to close the connection, or nil, and is closed in reply
}

// Borrow takes a connection to a broker from the pool, or opens one. The caller must call Release.
func (c *Client) Borrow(ctx context.Context, broker int32) (*ProduceConn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &ProduceConn{pool: c.conns, transport: c.conns.current.Load(), lent: cancel, released: make(chan error)}
	if _, err := c.conns.roundTrip(ctx, borrowRequest{leader(broker), p}); p.decided.CompareAndSwap(false, true) {
		return nil, err
	}
	_ = p.conn.SetDeadline(time.Time{}) // a broken connection fails in Send
	return p, nil
}

// borrowRequest poses as a request in order to get at one of kafka-go's connections, which is logged in and
// leads to the right cluster. Its exchange lasts until Release.
type borrowRequest struct {
	leader
	p *ProduceConn
}

// ApiKey implements protocol.Message.
func (borrowRequest) ApiKey() protocol.ApiKey { return protocol.Produce }

// Required implements protocol.RawExchanger.
func (r borrowRequest) Required(versions map[protocol.ApiKey]int16) bool {
	r.p.version = min(versions[protocol.Produce], codec.MaxProduceVersion)
	return true
}

// RawExchange implements protocol.RawExchanger.
func (r borrowRequest) RawExchange(rw io.ReadWriter) (protocol.Message, error) {
	r.p.conn = rw.(*protocol.Conn)
	if !r.p.decided.CompareAndSwap(false, true) {
		return nil, nil
	}
	defer close(r.p.released)
	r.p.lent()
	return nil, <-r.p.released
}

// Release returns the connection to the pool if it is reusable, and otherwise closes it. It is reusable if
// every request has been answered and Interrupt was not called.
func (p *ProduceConn) Release(reusable bool) {
	var err error
	if !reusable {
		err = net.ErrClosed
	}
	p.released <- err
	<-p.released // otherwise the next Borrow would find the pool empty
}

// Send writes a request that a codec.Encoder has built. Its memory can be reused when Send returns.
func (p *ProduceConn) Send(request []byte) error {
	if p.version < codec.MinProduceVersion {
		return ErrNoProducers
	}
	p.sent++
	codec.FinishRequest(request, p.version, p.sent)
	_, err := p.conn.Write(request)
	return err
}

// Receive reads the response to the oldest request in flight.
func (p *ProduceConn) Receive() (*produce.Response, error) {
	_, message, err := protocol.ReadResponse(p.conn, protocol.Produce, p.version)
	if err != nil {
		return nil, err
	}
	return message.(*produce.Response), nil
}

// Interrupt makes Send and Receive fail with a timeout. Any goroutine may call it.
func (p *ProduceConn) Interrupt() { _ = p.conn.SetDeadline(time.Unix(1, 0)) }

// Retired reports whether the client has replaced its connections since Borrow.
func (p *ProduceConn) Retired() bool { return p.pool.current.Load() != p.transport }

// NetworkDelay estimates the round-trip time without the broker's work. It is the shortest exchange on this
// connection, including the Metadata request with which the connection began.
func (p *ProduceConn) NetworkDelay() time.Duration { return p.conn.RemoteAddr().(*peer).fastest }

// NoteExchange corrects NetworkDelay by the duration of an exchange.
func (p *ProduceConn) NoteExchange(took time.Duration) {
	remote := p.conn.RemoteAddr().(*peer)
	remote.fastest = min(remote.fastest, took)
}
