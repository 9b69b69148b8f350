package relay

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// server is a scripted PostgreSQL: a log of transactions that any number of
// sessions read, and a recorder of what they confirm.
type server struct {
	begun    pglogrepl.LSN // where the last session was to begin
	told     pglogrepl.LSN // what was confirmed by that
	t        testing.TB
	mu       sync.Mutex
	changed  chan struct{} // closed and replaced at every change
	log      []slot.Message
	ends     []pglogrepl.LSN // of log: the end of the transaction that a message belongs to
	slotAt   pglogrepl.LSN
	openErr  error
	opened   int
	streams  []*stream
	lsn      pglogrepl.LSN
	systemID string
	name     string // see slot.History
	fault    error  // of a session that has read all of the log
	tables   catalog.Published
}

func newServer(t testing.TB) *server {
	return &server{t: t, changed: make(chan struct{}), slotAt: 100, lsn: 100, systemID: "7000"}
}

func (s *server) notify() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// row is an outbox row.
type row struct{ id, aggregate, payload string }

// commit appends a transaction and returns its commit and end LSN.
func (s *server) commit(rows ...row) (commit, end pglogrepl.LSN) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.append(rows, true)
}

// begin appends a transaction whose commit has not arrived.
func (s *server) begin(rows ...row) (finish func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, end := s.append(rows, false)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.add(end, commitMessage(end-8, end))
		s.notify()
	}
}

func (s *server) append(rows []row, complete bool) (commit, end pglogrepl.LSN) {
	commit = s.lsn + pglogrepl.LSN(10*len(rows)) + 10
	end = commit + 8
	s.lsn = end
	s.add(end, beginMessage(commit))
	s.add(end, relationMessage())
	for _, r := range rows {
		s.add(end, insertMessage(r))
	}
	if complete {
		s.add(end, commitMessage(commit, end))
	}
	s.notify()
	return commit, end
}

func (s *server) add(end pglogrepl.LSN, data []byte) {
	s.log = append(s.log, slot.Message{WALStart: end, ServerWALEnd: end, ServerTime: time.Now(), Data: data})
	s.ends = append(s.ends, end)
}

// raw appends any message.
func (s *server) raw(data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lsn++
	s.add(s.lsn, data)
	s.notify()
}

// keepalive appends a keepalive at lsn, or at the end of the log.
func (s *server) keepalive(lsn pglogrepl.LSN) pglogrepl.LSN {
	s.mu.Lock()
	defer s.mu.Unlock()
	if lsn == 0 {
		s.lsn += 5
		lsn = s.lsn
	}
	s.log = append(s.log, slot.Message{Keepalive: true, ServerWALEnd: lsn, ServerTime: time.Now()})
	s.ends = append(s.ends, lsn)
	s.notify()
	return lsn
}

func (s *server) open(_ context.Context, begin slot.Begin, _ *catalog.Published, _ streaming.Consumer) (Stream, error) {
	if err := begin.Before(); err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.opened++
	err := s.openErr
	found := slot.Found{SystemID: s.systemID, Timeline: 1, WALEnd: s.lsn, Slot: s.slotAt, Unused: s.unused, Published: &s.tables}
	s.notify()
	s.mu.Unlock()
	if err != nil {
		return nil, err
	}
	from, delivered, err := begin.At(found)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.notify()
	s.begun = from
	start, confirmed := max(s.slotAt, from), s.slotAt
	if delivered {
		confirmed = start
	}
	s.told = confirmed
	st := &stream{server: s, name: s.name, start: start, confirmed: confirmed, stop: make(chan struct{}), end: make(chan struct{})}
	for st.next < len(s.log) && s.ends[st.next] <= start {
		st.next++
	}
	s.streams = append(s.streams, st)
	return st, nil
}

func (s *server) unused(time.Time) (bool, error) { return false, nil }

// cut ends the newest session, as a lost connection would.
func (s *server) cut() {
	s.mu.Lock()
	st := s.streams[len(s.streams)-1]
	s.mu.Unlock()
	st.Abort()
}

// refuse lets the server answer so when a stream is opened; nil ends that.
func (s *server) refuse(err error) {
	s.mu.Lock()
	s.openErr = err
	s.mu.Unlock()
}

// sessions counts the calls of open.
func (s *server) sessions() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.opened
}

// confirmed is the slot's position.
func (s *server) confirmed() pglogrepl.LSN {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.slotAt
}

// await waits until ok, looking again whenever something happens.
func (s *server) await(what string, ok func() bool) {
	s.t.Helper()
	timeout := time.After(30 * time.Second)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-timeout:
			s.t.Fatalf("timed out: %s", what)
		}
	}
}

type stream struct {
	server    *server
	name      string
	start     pglogrepl.LSN
	next      int
	confirmed pglogrepl.LSN
	once      sync.Once
	stop      chan struct{}
	closed    bool
	seen      sync.Once
	end       chan struct{} // closed when Receive has seen the end after Close
}

func (st *stream) Receive() (slot.Message, error) {
	for {
		st.server.mu.Lock()
		if st.next < len(st.server.log) && !st.closed {
			m := st.server.log[st.next]
			st.next++
			st.server.mu.Unlock()
			return m, nil
		}
		changed, fault, closed := st.server.changed, st.server.fault, st.closed
		st.server.mu.Unlock()
		if fault != nil && !closed {
			return slot.Message{}, fault
		}
		select {
		case <-st.stop:
			st.server.mu.Lock()
			closed = st.closed
			st.server.mu.Unlock()
			if closed {
				st.seen.Do(func() { close(st.end) })
				return slot.Message{}, slot.ErrClosed
			}
			return slot.Message{}, io.ErrUnexpectedEOF
		case <-changed:
		}
	}
}

func (st *stream) Confirm(lsn pglogrepl.LSN) {
	st.server.mu.Lock()
	defer st.server.mu.Unlock()
	if lsn < st.confirmed {
		st.server.t.Errorf("I5: confirmed %v after %v", lsn, st.confirmed)
	}
	st.confirmed = lsn
	st.server.slotAt = max(st.server.slotAt, lsn)
	st.server.notify()
}

func (st *stream) Positions() (received, flushed pglogrepl.LSN, seen time.Time) {
	st.server.mu.Lock()
	defer st.server.mu.Unlock()
	return st.server.lsn, st.confirmed, time.Now()
}

func (st *stream) History() slot.History {
	return slot.History{SystemID: st.server.systemID, Timeline: 1, LSN: st.start, Server: st.name}
}

func (*stream) HeldUntil() time.Time { return time.Time{} }

func (st *stream) WALEnd() pglogrepl.LSN { return st.start }

func (st *stream) Published() *catalog.Published { return &st.server.tables }

// Close waits for the server's answer, as the real one does. So a goroutine must be in Receive.
func (st *stream) Close(ctx context.Context) error {
	st.server.mu.Lock()
	st.closed = true
	st.server.mu.Unlock()
	st.Abort()
	select {
	case <-st.end:
		return nil
	case <-ctx.Done():
		st.server.t.Error("a stop waits for an answer of the server that nobody reads")
		return context.Cause(ctx)
	}
}

func (*stream) HeldBack() error { return nil }

func (st *stream) Abort() { st.once.Do(func() { close(st.stop) }) }

func (st *stream) Done() <-chan struct{} { return st.stop }

// kafka is a sink that acks only what the test lets go.
type kafka struct {
	acked   func([]sink.Ack)
	mu      sync.Mutex
	records []sink.Record
	auto    bool
	status  sink.Status
	full    chan struct{} // when set, the second Submit waits for it

	unanswered bool // no broker has responded yet
}

func (k *kafka) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func (k *kafka) Submit(ctx context.Context, r *sink.Record) error {
	k.mu.Lock()
	if full := k.full; full != nil && len(k.records) > 0 {
		k.mu.Unlock()
		select {
		case <-full:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		k.mu.Lock()
	}
	c := *r
	c.Key, c.Value = append([]byte(nil), r.Key...), append([]byte(nil), r.Value...)
	c.Headers = nil // the relay uses its own again
	for _, h := range r.Headers {
		h.Value = append([]byte(nil), h.Value...)
		c.Headers = append(c.Headers, h)
	}
	k.records = append(k.records, c)
	auto := k.auto
	k.mu.Unlock()
	if auto {
		k.acked([]sink.Ack{{Tx: r.Tag.Tx, N: 1, Topic: r.Topic}})
	}
	return nil
}

func (k *kafka) Status() sink.Status {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.status
	if !k.unanswered {
		s.LastContact = time.Now()
	}
	return s
}

// updateStatus changes the sink's status while the relay's goroutines may be reading it.
func (k *kafka) updateStatus(change func(*sink.Status)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change(&k.status)
}

// ack lets record i go.
func (k *kafka) ack(i int) {
	k.mu.Lock()
	tag := k.records[i].Tag
	k.mu.Unlock()
	k.acked([]sink.Ack{{Tx: tag.Tx, N: 1, Topic: "t"}})
}

func (k *kafka) values() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	var v []string
	for _, r := range k.records {
		v = append(v, string(r.Value))
	}
	return v
}

type monitor struct {
	slot.Watcher
	roots  map[uint32]string
	former map[uint32]bool // no longer published
	seen   atomic.Pointer[slot.Observation]
	looked atomic.Uint64 // the newest position that LookBehind was asked for
}

func (m *monitor) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}
func (m *monitor) Expect(*catalog.Published, *slot.Info) {}
func (m *monitor) Outlast(slot.PublicationChange)        {}
func (m *monitor) LookBehind(_ context.Context, at pglogrepl.LSN) error {
	m.looked.Store(uint64(at))
	return nil
}
func (m *monitor) Latest() slot.Observation {
	if seen := m.seen.Load(); seen != nil {
		return *seen
	}
	return slot.Observation{}
}
func (m *monitor) Root(_ context.Context, oid uint32) (root catalog.Table, published, ok bool, err error) {
	name, ok := m.roots[oid]
	return catalog.Table{Schema: "public", Name: name}, !m.former[oid], ok, nil
}

type noMetrics struct{}

func (noMetrics) EventReceived(int)                      {}
func (noMetrics) EventIgnored(string, int)               {}
func (noMetrics) EventsAcked(string, int, time.Duration) {}
func (noMetrics) TransactionEvents(int)                  {}
func (noMetrics) StreamConnect(string)                   {}
func (noMetrics) StreamingFallback(string)               {}
func (noMetrics) StreamDisconnect(string)                {}
func (noMetrics) DecodeError(string)                     {}

// bench is a relay between the fakes.
type bench struct {
	*server
	kafka   *kafka
	monitor *monitor
	relay   *Relay
	stop    context.CancelCauseFunc
	kill    context.CancelFunc
	ended   chan error
}

func setup(t testing.TB) *bench {
	t.Helper()
	return setupWithLog(t, zap.NewNop())
}

func setupWithLog(t testing.TB, log *zap.Logger) *bench {
	t.Helper()
	b := &bench{server: newServer(t), kafka: &kafka{}, monitor: &monitor{}, ended: make(chan error, 1)}
	mapper, err := event.NewMapper([]event.Table{{Schema: "public", Table: "outbox_events"}})
	must.OK(t, err)
	router, err := route.New(route.Options{})
	must.OK(t, err)
	b.relay, err = New(Options{
		SlotName: "walpost",
		Source: Source{
			Open: b.open,
			NewMonitor: func(w slot.Watcher) Monitor {
				b.monitor.Watcher = w
				return b.monitor
			},
		},
		NewSink: func(acked func([]sink.Ack)) (sink.Sink, error) {
			b.kafka.acked = acked
			return b.kafka, nil
		},
		Translator: route.NewRows(mapper, router), Metrics: noMetrics{}, Store: &left{}, Log: log,
	})
	must.OK(t, err)
	return b
}

// rebuild replaces the relay, which has not started, with one that has its changed options.
func (b *bench) rebuild() {
	b.t.Helper()
	var err error
	b.relay, err = New(b.relay.opt)
	must.OK(b.t, err)
}

func (b *bench) useStore(store Store) {
	b.relay.opt.Store = store
	b.rebuild()
}

// useKafka turns the sink that only takes records into a Kafka.
func (b *bench) useKafka(rest Kafka) {
	b.relay.opt.NewSink = func(acked func([]sink.Ack)) (sink.Sink, error) {
		b.kafka.acked = acked
		return struct {
			*kafka
			Kafka
		}{b.kafka, rest}, nil
	}
	b.rebuild()
}

// useRows lets backfills read the given snapshots.
func (b *bench) useRows(open func() backfill.Rows) {
	b.relay.opt.Backfill = source(open)
	b.rebuild()
}

// starting reports whether the current term has yet to scan Kafka.
func (b *bench) starting() bool { return b.relay.current().starting() }

// start runs the relay until the test ends.
func (b *bench) start() {
	intake, stop := context.WithCancelCause(context.Background())
	hard, kill := context.WithCancel(context.Background())
	b.stop, b.kill = stop, kill
	done := make(chan struct{})
	go func() {
		defer close(done)
		b.ended <- b.relay.Run(intake, hard)
	}()
	b.t.Cleanup(func() {
		kill()
		stop(nil)
		<-done
	})
}

func (b *bench) result() error {
	b.t.Helper()
	select {
	case err := <-b.ended:
		return err
	case <-time.After(30 * time.Second):
		b.t.Fatal("the relay does not end")
		return nil
	}
}

func (b *bench) awaitRecords(n int) {
	b.t.Helper()
	b.await(fmt.Sprintf("%d records", n), func() bool { return len(b.kafka.values()) >= n })
}

func (b *bench) awaitConfirmed(lsn pglogrepl.LSN) {
	b.t.Helper()
	b.await(fmt.Sprintf("confirmation of %v", lsn), func() bool { return b.confirmed() >= lsn })
}

// The messages of protocol version 1.

func beginMessage(commit pglogrepl.LSN) []byte {
	b := binary.BigEndian.AppendUint64([]byte{'B'}, uint64(commit))
	b = binary.BigEndian.AppendUint64(b, uint64(time.Now().UnixMicro()-946684800000000))
	return binary.BigEndian.AppendUint32(b, uint32(commit))
}

func commitMessage(commit, end pglogrepl.LSN) []byte {
	b := binary.BigEndian.AppendUint64([]byte{'C', 0}, uint64(commit))
	b = binary.BigEndian.AppendUint64(b, uint64(end))
	return binary.BigEndian.AppendUint64(b, uint64(time.Now().UnixMicro()-946684800000000))
}

var columns = []string{"event_id", "aggregate_type", "aggregate_id", "event_type", "payload"}

const relationOID = 16384

func relationMessage() []byte { return relation(relationOID, "outbox_events") }

func relation(oid uint32, table string) []byte { return relationWith(oid, table, columns) }

func relationWith(oid uint32, table string, columns []string) []byte {
	b := binary.BigEndian.AppendUint32([]byte{'R'}, oid)
	b = append(b, "public\x00"+table+"\x00d"...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(columns)))
	for _, c := range columns {
		b = append(b, 0)
		b = append(b, c+"\x00"...)
		b = binary.BigEndian.AppendUint32(b, 25)
		b = binary.BigEndian.AppendUint32(b, 0xffffffff)
	}
	return b
}

func insertMessage(r row) []byte { return insert(relationOID, r) }

func insert(oid uint32, r row) []byte {
	b := binary.BigEndian.AppendUint32([]byte{'I'}, oid)
	b = append(b, 'N')
	values := []string{r.id, "order", r.aggregate, "Created", r.payload}
	b = binary.BigEndian.AppendUint16(b, uint16(len(values)))
	for _, v := range values {
		b = append(b, 't')
		b = binary.BigEndian.AppendUint32(b, uint32(len(v)))
		b = append(b, v...)
	}
	return b
}

// poisonAt returns an event that has blocked the pump since it was committed.
func poisonAt(committed time.Time) health.PoisonedEvent {
	return health.PoisonedEvent{Committed: committed, Since: committed}
}
