package e2e

import (
	encoding "encoding/binary"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const fenceOffFlag = "--kafka-fence=false"

// TestNoFence: with kafka.fence: false, and on a cluster with Redpanda's id, run and check send no transactional
// request and report no fault. A handover and a kill lose nothing, and each relay has its own producer id.
func TestNoFence(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	for name, test := range map[string]struct {
		clusterID string
		flags     []string
	}{
		"setting":  {flags: []string{fenceOffFlag}},
		"Redpanda": {clusterID: "redpanda.7f3c1d2e-5b1a-4c57-9d0e-2a6f8b4c9e11"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, link := proxiedOutbox(t, test.clusterID)
			requests := watchRequests(t, link)
			first := o.start(test.flags...)
			first.awaitReady()
			l := o.startLoad("order", 1, 20, 31)
			second := o.start(test.flags...)
			o.awaitWaiting(second)
			first.awaitEvents()
			first.stop()
			second.awaitEvents()
			second.kill()
			third := o.start(test.flags...)
			third.awaitEvents()
			written := l.stop()
			o.awaitConfirmed()
			o.wantFenceOffQuietly(third, test.flags)
			third.stop()

			checkNumbers(t, o.read("order"), written)
			if _, producers := requests.seen(); len(producers) != 3 {
				t.Errorf("three relays wrote with the producer ids %v", producers)
			}
			o.createTopic("again")
			o.must(append([]string{"replay", "--from", "1h", "--to-topic", o.topic("again")}, test.flags...)...)
			if transactional, _ := requests.seen(); len(transactional) > 0 {
				t.Errorf("transactional requests: %v", transactional)
			}
		})
	}
}

// TestFenceTurnedOffAndOn: a relay without the fence does not use the producer id of a fenced predecessor, and the
// fence works again after it.
func TestFenceTurnedOffAndOn(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o, link := proxiedOutbox(t, "")
	l := o.startLoad("order", 1, 20, 31)
	var fencedIDs []int64
	for _, fenced := range []bool{true, false, true} {
		var flags []string
		if !fenced {
			flags = []string{fenceOffFlag}
		}
		requests := watchRequests(t, link)
		r := o.start(flags...)
		s := r.awaitEvents()
		r.kill()
		transactional, producers := requests.seen()
		if (len(transactional) > 0) != fenced || (s.Protection.Fence == nil) != fenced {
			t.Errorf("fence %v: fence_off is %q, transactional requests: %v", fenced, value(s.Protection.Fence), transactional)
		}
		if fenced {
			fencedIDs = producers
		} else if len(producers) != 1 || slices.Contains(fencedIDs, producers[0]) {
			t.Errorf("producer ids %v without the fence, after %v with it", producers, fencedIDs)
		}
	}
	written := l.stop()
	r := o.start()
	o.awaitConfirmed()
	r.stop()
	checkNumbers(t, o.read("order"), written)
}

// TestI2UnfencedRelayLosesItsStream: Kafka is unreachable with events in flight, and then the stream ends. A lone relay
// continues with its producer. One that has a successor sends nothing, and becomes a standby.
func TestI2UnfencedRelayLosesItsStream(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{Proxied: true})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.DirectAddr())
	o.createTopic("order")
	proxied, toPostgres := o.viaProxy()
	proxied.brokers = cluster.Addr()
	toKafka := cluster.Proxy(0)
	first := proxied.start(fenceOffFlag)
	o.insertMany("order", 1, 20, 20)
	first.awaitPublished(20)
	loseBoth := func(n0 int) {
		toKafka.Refuse()
		toKafka.Cut()
		o.insertMany("order", n0, 20, 20)
		first.await("events in flight", func(s admin.Status) bool { return s.InFlight.Events == 20 })
		toPostgres.Refuse()
		toPostgres.Cut()
		first.await("the loss of the stream", func(s admin.Status) bool { return !s.Slot.Streaming })
	}
	regainBoth := func() {
		must.OK(t, toKafka.Accept())
		must.OK(t, toPostgres.Accept())
	}

	loseBoth(21)
	regainBoth()
	first.awaitPublished(40)
	o.awaitConfirmed()
	if scans := strings.Count(first.logText(), "deduplication scan complete"); scans != 1 {
		t.Errorf("the lone relay has begun %d terms", scans)
	}

	second := o.start(fenceOffFlag)
	o.awaitWaiting(second)
	loseBoth(41)
	o.insertMany("order", 61, 20, 20)
	second.awaitPublished(40)
	regainBoth()
	first.await("the retreat", func(s admin.Status) bool { return s.State == "waiting_for_slot" && s.InFlight.Events == 0 })
	first.stop()
	second.stop()
	o.noRepeats("order", 80)
}

// TestKafkaOnlyWithoutFence: a restored checkpoint lacks the producer of a relay that started after the backup.
// kafka-only names verify, which finds that relay's events.
func TestKafkaOnlyWithoutFence(t *testing.T) {
	tier.Long(t, tier.Failover)
	t.Parallel()
	o, primary := privateOutbox(t, pgserver.Options{})
	o.publishTen(fenceOffFlag).stop()
	backup, err := primary.Snapshot(t.Context())
	must.OK(t, err)
	r := o.start(fenceOffFlag)
	o.insertMany("order", 11, 3, 3)
	r.awaitPublished(3)
	r.stop()
	must.OK(t, primary.Restore(t.Context(), backup, pgserver.Restoration{}))
	o.reconnect()
	r = o.start(fenceOffFlag)
	r.awaitReady()
	o.says(0, "walpost verify", "kafka-only", fenceOffFlag)
	if v := o.verify(3); v.Counts["unknown"] != 3 {
		t.Errorf("verify counts %v, want 3 unknown records", v.Counts)
	}
	r.stop()
}

// awaitEvents waits until the relay has published a part of a running load.
func (r *relay) awaitEvents() admin.Status {
	r.t.Helper()
	return r.await("events", func(s admin.Status) bool { return s.Published.Events > 100 })
}

// wantFenceOffQuietly checks that the relay and the commands state that there is no fence, and see no fault in it.
func (o *outbox) wantFenceOffQuietly(r *relay, flags []string) {
	o.t.Helper()
	s := r.await("the reason for no fence", func(s admin.Status) bool { return s.Protection.Fence != nil })
	why := *s.Protection.Fence
	o.says(0, why, append([]string{"status", "--admin-listen", r.Admin()}, flags...)...)
	o.says(0, why, append([]string{"kafka-only"}, flags...)...)
	lines, _ := (&checker{outbox: o, args: o.flags()}).lines(flags...)
	if line := lines["transactional_id_acl"]; line.Severity != health.Pass || !strings.Contains(line.Text, why) {
		o.t.Errorf("check: %+v", line)
	}
	_, metrics, err := r.get("/metrics")
	must.OK(o.t, err)
	for line := range strings.Lines(string(metrics)) {
		if !strings.HasPrefix(line, "#") && strings.Contains(line, "protection_off") && !strings.HasSuffix(line, " 0\n") {
			o.t.Errorf("an alert would fire on %s", line)
		}
	}
}

// requestLog notes the transactional requests that pass a broker's proxy, and the producer ids of the batches.
type requestLog struct {
	t             *testing.T
	mu            sync.Mutex
	transactional []string
	producers     []int64
}

// proxiedOutbox returns an outbox with the topic "order" on a new cluster, which has no coordinators yet, and the broker's proxy.
func proxiedOutbox(t *testing.T, clusterID string) (*outbox, *proxy.Proxy) {
	t.Helper()
	cluster := privateKafka(t, kafkaserver.Options{ClusterID: clusterID, Proxied: true})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	o.createTopic("order")
	return o, cluster.Proxy(0)
}

// watchRequests returns the log of the connections that are opened until its next call.
func watchRequests(t *testing.T, link *proxy.Proxy) *requestLog {
	log := &requestLog{t: t}
	link.Watch(func() func([]byte) {
		var pending []byte
		return func(data []byte) {
			pending = append(pending, data...)
			for len(pending) >= 4 && len(pending)-4 >= int(encoding.BigEndian.Uint32(pending)) {
				end := 4 + encoding.BigEndian.Uint32(pending)
				log.note(pending[4:end])
				pending = pending[end:]
			}
		}
	})
	return log
}

// note records one request, which begins with its key, version, correlation id and client id.
func (l *requestLog) note(frame []byte) {
	request := kmsg.RequestForKey(int16(encoding.BigEndian.Uint16(frame)))
	request.SetVersion(int16(encoding.BigEndian.Uint16(frame[2:])))
	body := frame[10+max(int16(encoding.BigEndian.Uint16(frame[8:])), 0):]
	if request.IsFlexible() {
		body = body[1:] // no tagged fields
	}
	read := func(into interface{ ReadFrom([]byte) error }, data []byte) {
		if err := into.ReadFrom(data); err != nil {
			l.t.Errorf("decode %T: %v", into, err)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	name := kmsg.NameForKey(request.Key())
	transactional := strings.Contains(name, "Txn") || strings.Contains(name, "Transaction")
	switch r := request.(type) {
	case *kmsg.FindCoordinatorRequest:
		read(r, body)
		transactional = r.CoordinatorType == 1
	case *kmsg.InitProducerIDRequest:
		read(r, body)
		transactional = r.TransactionalID != nil
	case *kmsg.ProduceRequest:
		read(r, body)
		transactional = r.TransactionID != nil
		var batch kmsg.RecordBatch
		read(&batch, r.Topics[0].Partitions[0].Records)
		if !slices.Contains(l.producers, batch.ProducerID) {
			l.producers = append(l.producers, batch.ProducerID)
		}
	}
	if transactional {
		l.transactional = append(l.transactional, name)
	}
}

// seen returns what was noted so far.
func (l *requestLog) seen() (transactional []string, producers []int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.transactional, l.producers
}
