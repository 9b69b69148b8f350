package sink

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/produce"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// maxRecordBytes is below the default of socket.request.max.bytes, 100 MiB: a larger request is not
// answered, the broker closes the connection.
const maxRecordBytes = 95 << 20

// sender carries batches to one broker. It borrows a connection while it has requests in flight, and a lane
// belongs to it until all the lane's batches are acknowledged or one has failed.
type sender struct {
	kafka    *Kafka
	broker   *broker
	troubled bool // it serves the lanes whose replicas are in trouble, one request at a time

	conn         *client.ProduceConn
	network      time.Duration // conn's NetworkDelay
	inFlight     []*request    // oldest first
	lastTurn     time.Time     // when it last looked for lanes to send
	lastResponse time.Time
	answers      map[*lane]*produce.ResponsePartition
}

// addBroker starts the senders of a new broker: one for troubled lanes, and the others for healthy ones.
func (k *Kafka) addBroker(ctx context.Context, id int32) *broker {
	b := &broker{id: id, responseTimeout: client.NewResponseTimeout(k.opt.RequestTimeout), mayTake: sync.NewCond(&k.mu), mayTakeTroubled: sync.NewCond(&k.mu)}
	k.brokers[id] = b
	for i := range maxConnections + 1 {
		s := &sender{kafka: k, broker: b, troubled: i == 0, answers: make(map[*lane]*produce.ResponsePartition)}
		k.group.Go(func() error { return s.run(ctx) })
	}
	return b
}

// run sends until the sink is closed or fenced.
func (s *sender) run(ctx context.Context) error {
	for r := s.take(); r != nil; r = s.take() {
		if err := s.produce(ctx, r); err != nil || ctx.Err() != nil {
			return err
		}
		if !s.troubled {
			s.kafka.mu.Lock()
			s.broker.onSenderDone()
			s.kafka.mu.Unlock()
		}
	}
	return nil
}

// waiting returns the list of lanes that this sender serves, and the condition that announces them.
func (s *sender) waiting() (*[]*lane, *sync.Cond) {
	if s.troubled {
		return &s.broker.troubled, s.broker.mayTakeTroubled
	}
	return &s.broker.healthy, s.broker.mayTake
}

// take waits for lanes and returns the first request for a connection, or nil when the sink is closed.
func (s *sender) take() *request {
	k, b := s.kafka, s.broker
	k.mu.Lock()
	defer k.mu.Unlock()
	list, cond := s.waiting()
	for {
		for !k.closed && (len(*list) == 0 || k.brokerObstacle(b, s.troubled) != noObstacle) {
			cond.Wait()
		}
		if k.closed {
			return nil
		}
		if !s.troubled {
			now := time.Now()
			if rest := b.rest(now, k.opt.MaxRequestBytes/4); rest > 0 {
				b.resting++
				k.mu.Unlock()
				time.Sleep(rest)
				k.mu.Lock()
				b.resting--
				continue
			}
			b.started = now
		}
		r := requests.Get().(*request)
		if s.takeWaiting(r); len(r.parts) == 0 {
			r.recycle()
			continue
		}
		if !s.troubled {
			b.underWay++
			b.overdue, b.lastLarge = false, len(*list) > 0 || r.size >= k.opt.MaxBatchBytes
			b.wakeSender()
		}
		return r
	}
}

// takeWaiting adds as many of the broker's waiting lanes to r as fit. The mutex is held.
func (s *sender) takeWaiting(r *request) {
	list, _ := s.waiting()
	taken := 0
	for _, l := range *list {
		size := l.estimate(s.broker.most(s.kafka.opt.MaxBatchBytes))
		if !r.fits(size, s.broker.most(s.kafka.opt.MaxRequestBytes)) || len(s.inFlight) > 0 && s.needsOwnRequest(l) {
			break
		}
		taken++
		if s.accept(l) {
			r.add(l, size)
		}
	}
	*list = slices.Delete(*list, 0, taken)
}

// accept makes a waiting lane this sender's, unless its place is elsewhere by now. The mutex is held.
func (s *sender) accept(l *lane) bool {
	k := s.kafka
	if l.state != ready {
		return false // repartition emptied it, or it is in the list twice
	}
	l.state = idle
	if leader, _ := k.laneObstacle(l); leader != s.broker || l.troubled != s.troubled {
		k.offer(l)
		return false
	}
	c := l.queue.first()
	if m, body := c.next(); m.size > maxRecordBytes {
		one := batch{n: 1, body: len(body)}
		k.onBatchFailed(l, &one, client.ClassifyCode(kafka.MessageSizeTooLarge), fmt.Sprintf("%d bytes exceed the maximum size that any broker accepts", m.size), -1)
		return false
	}
	l.state = sending
	if l.maybeStored == 0 && l.producer.id != k.session.current.id {
		// Our producer id has changed. Only a batch that may have been stored keeps the old id.
		l.producer, l.seq = producer{}, 0
	}
	if !l.producer.known {
		l.producer = k.session.current
	}
	return true
}

// estimate says about how many bytes a lane adds to a request. The mutex is held.
func (l *lane) estimate(maxBatch int) int {
	unsent := l.queue.count - l.inFlight.records
	n := min(l.queue.bytes-l.inFlight.bytes+24*unsent, maxBatch)
	if unsent > 0 {
		c := l.firstUnsent()
		m, _ := c.next()
		n = max(n, int(m.size)) // a record that is larger than a batch goes all the same
	}
	return n + 4 + codec.BatchHeaderSize + topicBytes(l.topic.name)
}

// produce sends first and whatever follows it on the same connection, until every request is settled.
// Only a fatal error is returned.
func (s *sender) produce(ctx context.Context, first *request) error {
	k := s.kafka
	enc, err := s.encode(first)
	if err != nil || s.refuseOversize(first) {
		return err
	}
	for i := range first.parts {
		if l := first.parts[i].lane; l.attempts > 0 && l.hold != nil {
			k.observer.BatchRetried(l.hold.Reason)
		}
	}
	if !k.checkFreeze(s.broker) {
		return nil
	}
	defer s.release(false)
	for s.inFlight = append(s.inFlight, first); len(s.inFlight) > 0; {
		var response *produce.Response
		err := s.broker.responseTimeout.Ask(ctx, func(call context.Context) (err error) {
			if s.conn == nil {
				if s.conn, err = k.client.Borrow(call, s.broker.id); err != nil {
					return err
				}
			}
			stop := context.AfterFunc(call, s.conn.Interrupt)
			if enc != nil {
				s.sendFirst(first, enc)
				enc = nil
			}
			if response, err = s.receive(ctx); !stop() {
				return call.Err()
			}
			return err
		})
		if err == nil {
			err = failpoint.Fail("sink.after-send")
		}
		r := s.popRequest()
		if err != nil || len(s.inFlight) == 0 {
			s.release(err == nil)
		}
		switch {
		case err == nil:
			err = s.onResponse(r, response)
		case ctx.Err() != nil:
			return nil // the sink is stopping
		default:
			err = s.onUnanswered(ctx, r, err)
		}
		if err != nil {
			return err
		}
		r.recycle()
	}
	return nil
}

func (s *sender) popRequest() *request {
	r := s.inFlight[0]
	s.inFlight = slices.Delete(s.inFlight, 0, 1)
	return r
}

func (s *sender) release(reusable bool) {
	if s.conn != nil {
		s.conn.Release(reusable)
		s.conn = nil
	}
}

// sendFirst sends the first request on a connection that has just been borrowed.
func (s *sender) sendFirst(r *request, enc *encoder) {
	s.network, s.lastTurn = s.conn.NetworkDelay(), time.Now()
	if s.send(r, enc); !s.troubled {
		s.kafka.mu.Lock()
		s.broker.delay.network = s.network
		s.broker.postponeConnection()
		s.kafka.mu.Unlock()
	}
}

// send writes an encoded request. An error is kept in r, because earlier requests may still be answered.
func (s *sender) send(r *request, enc *encoder) {
	r.sent = time.Now()
	r.err = cmp.Or(failpoint.Fail("sink.before-send"), s.kafka.checkSuspended())
	if r.err == nil {
		r.err = s.conn.Send(enc.Bytes())
	}
	s.kafka.putEncoder(enc)
}

// receive waits for the response to the oldest request. Over a slow network it sends more requests meanwhile.
func (s *sender) receive(ctx context.Context) (response *produce.Response, err error) {
	oldest := s.inFlight[0]
	switch {
	case oldest.err != nil:
		return nil, oldest.err
	case s.troubled || s.network < slowNetwork:
		response, err = s.conn.Receive()
	default:
		received := make(chan struct{})
		go func() {
			defer close(received)
			response, err = s.conn.Receive()
		}()
		s.sendMore(ctx, received)
		<-received
	}
	s.conn.NoteExchange(time.Since(oldest.sent))
	s.network = s.conn.NetworkDelay()
	return response, err
}

// sendMore sends requests at even intervals until received is closed, the connection is full, or the
// oldest response is late. Lanes that are still free then get another connection.
func (s *sender) sendMore(ctx context.Context, received <-chan struct{}) {
	s.kafka.mu.Lock()
	d := delay{s.network, s.broker.delay.service}
	s.kafka.mu.Unlock()
	late, limit := s.inFlight[0].sent.Add(2*d.roundTrip()), s.kafka.opt.MaxInFlight
	for len(s.inFlight) < limit && s.inFlight[len(s.inFlight)-1].err == nil && time.Now().Before(late) {
		select {
		case <-received:
			return
		case <-time.After(d.requestInterval(limit) - time.Since(s.lastTurn)):
		}
		s.lastTurn = time.Now()
		r := s.takeMore(ctx)
		if r == nil {
			continue
		}
		s.inFlight = append(s.inFlight, r)
		var enc *encoder
		if enc, r.err = s.encode(r); r.err != nil {
			err := r.err
			s.kafka.group.Go(func() error { return err }) // stops the sink
			<-ctx.Done()
			return
		}
		s.send(r, enc)
	}
}
