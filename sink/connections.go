package sink

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/kafkawire"
)

// connections are those to the cluster. They belong to the client library's Transport,
// which keeps the addresses and the timeouts that it begins with. So another one takes
// its place when no broker answers at those addresses, or none in that time.
type connections struct {
	make func(answer time.Duration) *kafka.Transport
	now  atomic.Pointer[kafkawire.Transport]
	ours atomic.Pointer[string] // the id of our cluster; nil: not known

	oauth *OAuth // nil: the login uses no token

	mu         sync.Mutex // held while now changes, and guards the rest
	configured []string
	answer     time.Duration
}

func newConnections(addrs []string, answer time.Duration, make func(time.Duration) *kafka.Transport) *connections {
	c := &connections{make: make, configured: addrs, answer: answer}
	c.now.Store(kafkawire.NewTransport(make(answer), addrs))
	return c
}

// RoundTrip implements kafka.RoundTripper. The address is the connections' own affair.
func (c *connections) RoundTrip(ctx context.Context, _ net.Addr, request kafka.Request) (response kafka.Response, err error) {
	t := c.now.Load()
	if ours := c.ours.Load(); ours != nil {
		request = guard(request, *ours)
	}
	err = kafkawire.LimitRequest(ctx, func(call context.Context) (err error) {
		response, err = t.RoundTrip(call, t.Addr, request)
		return err
	})
	if c.now.Load() != t {
		t.CloseIdleConnections() // it was replaced meanwhile
	}
	return response, c.oauth.explain(err)
}

// CloseIdleConnections leaves nothing behind once no request is under way.
func (c *connections) CloseIdleConnections() { c.now.Load().CloseIdleConnections() }

// with gives the configured addresses, and those of these brokers that are not among them.
func (c *connections) with(brokers []string) []string {
	all := slices.Clone(c.configured)
	for _, addr := range brokers {
		if !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	return all
}

// widen adds the brokers that the cluster named last to the configured addresses: those
// may be gone for good. It reports whether there are any that were not asked before.
func (c *connections) widen(brokers []string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := c.with(brokers)
	if old := c.now.Load().Addrs; !slices.ContainsFunc(all, func(addr string) bool { return !slices.Contains(old, addr) }) {
		return false
	}
	c.replace(all)
	return true
}

// narrow goes back to the configured addresses, and makes new connections. It reports whether
// others were asked.
func (c *connections) narrow() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	others := !slices.Equal(c.now.Load().Addrs, c.configured)
	c.replace(c.configured)
	return others
}

// only asks at these addresses from now on, with new connections.
func (c *connections) only(addrs []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replace(addrs)
}

// allow gives a broker that much time to answer while a connection is set up. It says whether it has given more than before.
func (c *connections) allow(answer time.Duration) (more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	more = answer > c.answer && !c.now.Load().Suffices()
	if more || answer < c.answer {
		c.answer = answer
		c.replace(c.now.Load().Addrs)
	}
	return more
}

func (c *connections) replace(addrs []string) {
	old := c.now.Swap(kafkawire.NewTransport(c.make(c.answer), addrs))
	old.CloseIdleConnections()
}

// addresses of brokers, in the form of Options.Brokers.
func addresses(brokers []metadata.ResponseBroker) []string {
	addrs := make([]string, len(brokers))
	for i, b := range brokers {
		addrs[i] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	return addrs
}

// lookElsewhere is called when the cluster cannot be asked for metadata.
func (k *Kafka) lookElsewhere() {
	k.mu.Lock()
	known := k.brokerAddrs
	k.mu.Unlock()
	if k.transport.widen(known) {
		k.log.Info("looking for the cluster at the brokers that it named last", zap.Strings("brokers", known))
	}
}

// isStuck says whether something has been held for so long that the broker which is asked for metadata may be cut off
// from the others: it goes on to name leaders of before, and knows no new topics. Each hold leads to another broker
// after 10 s, and again whenever it has lasted twice as long. The mutex is held.
func (k *Kafka) isStuck() bool {
	now, stuck := time.Now(), false
	if k.outage != nil || now.Sub(k.askedOther) < k.timing.elsewhere {
		return false // where none answers, others are asked anyway
	}
	look := func(h *Hold) {
		if age := now.Sub(h.Since); h.Class != Poison && age > max(k.timing.elsewhere, 2*h.askedOther) {
			h.askedOther, k.askedOther, stuck = age, now, true
		}
	}
	for l := range k.holds.lanes {
		look(l.hold)
	}
	if k.holds.topics > 0 {
		for _, t := range k.topics {
			if t.hold != nil {
				look(t.hold)
			}
		}
	}
	return stuck
}

// askAnother makes new connections, so that another broker may be asked for metadata. All partitions wait for the first answer on
// these. So only brokers of our cluster that answer now are asked.
func (k *Kafka) askAnother(ctx context.Context) {
	k.mu.Lock()
	ours, addrs := k.cluster, k.transport.with(k.brokerAddrs)
	k.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, k.timing.protectAgain)
	defer cancel()
	var found []string
	for i, id := range k.clustersAt(ctx, addrs) {
		if id != "" && id == ours {
			found = append(found, addrs[i])
		}
	}
	if len(found) > 1 {
		k.transport.only(found)
	}
}

// ToSlowBrokers is the hint for brokers that answer late.
const ToSlowBrokers = "if the brokers are slow, walpost gives them more time by itself; a higher kafka.request_timeout saves it the tries"

// allowTime gives the slowest of the brokers as much time to set up a connection as its
// answers need.
func (k *Kafka) allowTime() {
	limit := k.responseTimeout.Allowed()
	k.mu.Lock()
	for _, b := range k.brokers {
		limit = max(limit, b.responseTimeout.Allowed())
	}
	k.mu.Unlock()
	if k.transport.allow(limit) {
		k.log.Warn("a broker has not answered in time, and gets more time", zap.Duration("timeout", limit), zap.String("hint", ToSlowBrokers))
	}
}

// checkSameCluster ends the relay when the configured addresses lead to different clusters: whichever answers
// first would get the events. Those that do not answer are left out.
func (k *kafkaClient) checkSameCluster(ctx context.Context) error {
	addrs := k.transport.configured
	if len(addrs) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, k.timing.protect)
	defer cancel()
	ids := k.clustersAt(ctx, addrs)
	first := slices.IndexFunc(ids, func(id string) bool { return id != "" })
	for i, id := range ids {
		if id != "" && id != ids[first] {
			return failure("", -1, twoClusters, fmt.Sprintf("%s is a broker of the cluster %s, and %s one of %s", addrs[first], ids[first], addrs[i], id))
		}
	}
	return nil
}

// watchAddresses asks the configured addresses now and then, with new connections. When they have come to lead to
// another cluster, the connections that there are do not tell, and those to brokers of ours are kept.
func (k *Kafka) watchAddresses(ctx context.Context) error {
	if err := k.checkSameCluster(ctx); err != nil {
		return err
	}
	for retry.Wait(ctx, k.timing.addresses) == nil {
		call, cancel := context.WithTimeout(ctx, k.responseTimeout.Allowed())
		ids := k.clustersAt(call, k.transport.configured)
		cancel()
		ids = slices.DeleteFunc(ids, func(id string) bool { return id == "" })
		if len(ids) == 0 {
			continue // no broker answers: what was found before may still be so
		}
		k.mu.Lock()
		if k.namedCluster = ids[0]; slices.Contains(ids, k.cluster) {
			k.namedCluster = k.cluster
		}
		if err := k.moved(); err != nil {
			k.limiter.log("moved", zap.WarnLevel, "kafka.brokers leads to another cluster now", zap.Error(err), zap.String("hint", err.HintText))
		}
		k.mu.Unlock()
	}
	return nil
}

// Moved is the reason when kafka.brokers leads to another cluster than the one that gets the events.
const Moved = "kafka_moved"

// moved says so, and is nil where that is not so, or not known. The mutex is held.
func (k *Kafka) moved() *DeliveryError {
	if k.cluster == "" || k.namedCluster == "" || k.namedCluster == k.cluster || k.outage != nil {
		return nil
	}
	return failure("", -1, movedAway, fmt.Sprintf("kafka.brokers leads to the cluster %s now, and walpost goes on publishing to %s, which still answers", k.namedCluster, k.cluster))
}

// askAnew asks for the cluster's metadata on a connection of its own.
func (k *kafkaClient) askAnew(ctx context.Context, addr net.Addr) (kafka.Response, error) {
	t := k.transport.make(k.opt.RequestTimeout)
	defer t.CloseIdleConnections()
	return t.RoundTrip(ctx, addr, &metadata.Request{TopicNames: []string{}})
}

// clustersAt asks at each address for the id of the cluster. It is empty where no broker answers.
func (k *kafkaClient) clustersAt(ctx context.Context, addrs []string) []string {
	ids := make([]string, len(addrs))
	var asked sync.WaitGroup
	for i, addr := range addrs {
		asked.Go(func() {
			answer, err := k.askAnew(ctx, kafka.TCP(addr))
			if resp, ok := answer.(*metadata.Response); err == nil && ok {
				ids[i] = clusterID(resp)
			}
		})
	}
	asked.Wait()
	return ids
}

// findOurs is called when another cluster answers. It looks for brokers of ours at all addresses that are
// configured, or that our cluster named last. If there are any, only these are asked from now on. It is true also where
// the time did not suffice to find out. It gives the mutex back while it asks.
func (k *Kafka) findOurs(ctx context.Context) bool {
	ours, addrs := k.cluster, k.transport.with(k.brokerAddrs)
	k.mu.Unlock()
	call, cancel := context.WithTimeout(ctx, k.responseTimeout.Allowed()/2)
	defer cancel()
	ids := k.clustersAt(call, addrs)
	k.mu.Lock()
	if k.cluster != ours {
		return true // another goroutine has asked meanwhile, and ours is another one now
	}
	var found []string
	for i, addr := range addrs {
		switch ids[i] {
		case "":
		case ours:
			found = append(found, addr)
		default: // it has another owner now
			k.brokerAddrs = slices.DeleteFunc(slices.Clone(k.brokerAddrs), func(a string) bool { return a == addr })
		}
	}
	if len(found) == 0 {
		return ctx.Err() != nil
	}
	k.foreignSince = time.Time{}
	k.limiter.log("foreign", zap.WarnLevel, "another Kafka cluster answers at a broker's address: walpost goes on with the other brokers of its cluster",
		zap.String("cluster", ours), zap.Strings("brokers", found))
	k.transport.only(found)
	return true
}
