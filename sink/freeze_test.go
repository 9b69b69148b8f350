package sink

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/must"
)

// owner is a sink with a transactional id that has sent something.
func owner(t *testing.T, c *kfake.Cluster) *rig {
	t.Helper()
	r := recovered(t, c, 0)
	r.sendAll(t, 10)
	r.drained(t)
	return r
}

// sleep makes the sink believe that its process was frozen.
func (r *rig) sleep() {
	r.freezes.mu.Lock()
	r.freezes.ran = r.freezes.ran.Add(-time.Hour)
	r.freezes.mu.Unlock()
}

// initProducer takes the transactional id as another client does.
func initProducer(t *testing.T, c *kfake.Cluster, own producer) {
	t.Helper()
	admin(t, c, func(ctx context.Context, client *kafka.Client) error {
		resp, err := client.InitProducerID(ctx, &kafka.InitProducerIDRequest{
			TransactionalID: "walpost-test", TransactionTimeoutMs: 60_000, ProducerID: int(own.id), ProducerEpoch: int(own.epoch),
		})
		return errors.Join(err, resp.Error)
	})
}

// TestAsksAfterFreeze: a relay that was frozen sends nothing before it knows that it has no
// successor: the broker may have forgotten that one's epoch.
func TestAsksAfterFreeze(t *testing.T) { virtual(t, testAsksAfterFreeze) }
func testAsksAfterFreeze(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	r := owner(t, c)
	r.sleep()
	r.sendAll(t, 10)
	r.drained(t)

	initProducer(t, c, producer{id: -1, epoch: -1})
	arrived := neverAnswered(c)
	r.sleep()
	r.send(t, "t", 0, "late")
	<-r.ended
	if !IsFenced(r.runErr) {
		t.Errorf("Run() = %v, want the news of the successor", r.runErr)
	}
	if n := len(arrived); n > 0 {
		t.Errorf("%d requests with records were sent", n)
	}
}

// TestSuccessorSeenByRenewal: what the cluster said to a renewal counts, too.
func TestSuccessorSeenByRenewal(t *testing.T) { virtual(t, testSuccessorSeenByRenewal) }
func testSuccessorSeenByRenewal(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	r := owner(t, c)
	initProducer(t, c, producer{id: -1, epoch: -1})
	if _, err := r.session.renew(r.ctx); err != nil {
		t.Fatal(err)
	}
	arrived := neverAnswered(c)
	r.send(t, "t", 0, "late")
	<-r.ended
	if !IsFenced(r.runErr) || len(arrived) > 0 {
		t.Errorf("Run() = %v after %d requests with records", r.runErr, len(arrived))
	}
}

// TestRenewalWithoutAnswer: the cluster has raised the epoch, and its answer was lost. That
// is no other relay.
func TestRenewalWithoutAnswer(t *testing.T) { virtual(t, testRenewalWithoutAnswer) }
func testRenewalWithoutAnswer(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	r := owner(t, c)
	r.Kafka.mu.Lock()
	own := r.session.owned
	r.Kafka.mu.Unlock()
	var lost atomic.Bool
	c.ControlKey(int16(kmsg.InitProducerID), func(kmsg.Request) (kmsg.Response, error, bool) {
		lost.Store(true)
		return nil, io.ErrUnexpectedEOF, true
	})
	if _, err := r.session.renew(r.ctx); err != nil || !lost.Load() {
		t.Fatalf("renewal: %v, asked %t", err, lost.Load())
	}
	initProducer(t, c, own) // what the cluster has done with the request
	r.sleep()
	r.sendAll(t, 10)
	r.drained(t)
	r.check(t, "t")
}

// TestNewCoordinatorForgetsTheRequest: the cluster has raised the epoch, and its answer was lost. Another broker becomes the
// coordinator, and takes our repeat for that of an older relay. The checkpoint tells that there is no newer one.
func TestNewCoordinatorForgetsTheRequest(t *testing.T) {
	t.Parallel()
	for _, ours := range []bool{true, false} {
		runVirtual(t, fmt.Sprintf("ours=%t", ours), func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			var taken atomic.Bool // by another relay
			must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Register: func(context.Context, map[Partition]int64) error {
				if taken.Load() {
					return errors.New("another relay has claimed the checkpoint")
				}
				return nil
			}}))
			r.sendAll(t, 10)
			r.drained(t)
			taken.Store(!ours)
			var repeats atomic.Int32
			c.ControlKey(int16(kmsg.InitProducerID), func(req kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				if req.(*kmsg.InitProducerIDRequest).ProducerID < 0 {
					return nil, nil, false
				}
				resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
				resp.ErrorCode = kerr.ProducerFenced.Code
				if repeats.Add(1) == 1 {
					resp.ErrorCode = kerr.CoordinatorNotAvailable.Code
				}
				return resp, nil, true
			})
			r.sleep()
			if ours {
				r.sendAll(t, 10)
				r.drained(t)
				r.check(t, "t")
			} else {
				r.send(t, "t", 0, "late")
				<-r.ended
				if !IsFenced(r.runErr) {
					t.Errorf("Run() = %v", r.runErr)
				}
			}
			if n := repeats.Load(); n < 2 {
				t.Errorf("%d requests for a higher epoch", n)
			}
		})
	}
}
