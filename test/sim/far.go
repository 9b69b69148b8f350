package sim

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/sink"
)

// backdated begins the id of an event whose timestamp is older than any producer expiry.
const backdated = "old-"

// drawFar makes a plan in which Kafka is far away. Bursts of events keep several batches of a partition in
// flight, while batches are refused, leaders change, brokers restart, connections break and producers expire.
func drawFar(seed uint64) *plan {
	p := draw(seed)
	if seed%2 == 1 {
		p = drawRefusals(seed)
	}
	r := rand.New(rand.NewPCG(seed, 0x666172))
	within := func(d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d) + 1)) }
	p.RoundTrip = 10*time.Millisecond + within(90*time.Millisecond)
	p.Expiry = []time.Duration{0, 0, 0, time.Hour, time.Hour, time.Millisecond}[r.IntN(6)]
	faults := []string{"code", "code", "code", "refuse", "short", "leader", "leader", "stall", "cut", "lose-answer", "lose-request", "delay", "kill", "grow", "broker", "broker"}
	span, event := p.Transactions[len(p.Transactions)-1].At, 100_000
	for range 4 {
		from, length := 3*time.Second+within(span), 30*p.RoundTrip
		topic, old := p.Topics[r.IntN(len(p.Topics))], false
		for at := from; at < from+length; at += within(p.RoundTrip / 3) {
			e := eventOf(r, p, event)
			e.Topic = topic
			if old = old != (r.IntN(25) == 0); old && p.Expiry > 0 {
				e.ID = backdated + e.ID
			}
			p.Transactions = append(p.Transactions, transaction{At: at, Events: []row{e}})
			event++
		}
		for range 1 + r.IntN(3) {
			s := step{At: from + within(length), For: within(p.RoundTrip), Kind: faults[r.IntN(len(faults))], N: r.IntN(16), Flag: r.IntN(3) == 0}
			switch {
			case s.Kind == "code" && s.Flag:
				s.N = int(storedAnyway[r.IntN(len(storedAnyway))])
			case s.Kind == "code":
				s.N = int(refusals[r.IntN(len(refusals))])
			case s.Kind == "delay":
				s.Delay = within(14 * time.Second)
			case s.Kind == "stall" && r.IntN(2) == 0:
				s.For = within(12 * time.Second)
			}
			p.Steps = append(p.Steps, s)
		}
	}
	slices.SortStableFunc(p.Transactions, func(a, b transaction) int { return cmp.Compare(a.At, b.At) })
	slices.SortStableFunc(p.Steps, func(a, b step) int { return cmp.Compare(a.At, b.At) })
	return p
}

// backdatingSink gives backdated events their timestamps, as a table's timestamp column would.
type backdatingSink struct{ *sink.Kafka }

func (s backdatingSink) Submit(ctx context.Context, r *sink.Record) error {
	if slices.ContainsFunc(r.Headers, func(h sink.Header) bool { return bytes.HasPrefix(h.Value, []byte(backdated)) }) {
		r.Time = r.Time.Add(-48 * time.Hour)
	}
	return s.Kafka.Submit(ctx, r)
}

// expireProducers forgets each producer whose last batch has a timestamp older than expiry. A real broker
// does that every ten minutes, and this one before every batch.
func (p *partition) expireProducers(expiry time.Duration) {
	maps.DeleteFunc(p.writers, func(_ int64, w *writer) bool {
		return expiry > 0 && len(w.recent) > 0 && time.Since(time.UnixMilli(w.recent[len(w.recent)-1].maxTime())) >= expiry
	})
}

// describeConfigs shows the brokers' producer expiry if the plan has one, and nothing else.
func (c *cluster) describeConfigs(req *kmsg.DescribeConfigsRequest, resp *kmsg.DescribeConfigsResponse) {
	for _, asked := range req.Resources {
		if expiry := c.world.plan.Expiry; expiry > 0 && asked.ResourceType == kmsg.ConfigResourceTypeBroker {
			resp.Resources = append(resp.Resources, kmsg.DescribeConfigsResponseResource{
				ResourceType: asked.ResourceType, ResourceName: asked.ResourceName,
				Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: "producer.id.expiration.ms", Value: new(strconv.FormatInt(expiry.Milliseconds(), 10))}},
			})
		}
	}
}
