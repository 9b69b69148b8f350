package client

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/describegroups"
	"github.com/segmentio/kafka-go/protocol/heartbeat"
	"github.com/segmentio/kafka-go/protocol/joingroup"
	"github.com/segmentio/kafka-go/protocol/leavegroup"
	"github.com/segmentio/kafka-go/protocol/syncgroup"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
)

// Kafka tracks which members of a consumer group are alive. A streaming relay is a member of a group that
// consumes nothing, so that other relays can detect it without fencing it.
const (
	sessionTimeout    = 10 * time.Second // the coordinator removes a member after this time without a heartbeat
	heartbeatInterval = time.Second      // also how soon a member notices CallMembers
	joinTimeout       = 30 * time.Second // the coordinator may delay the first member of a group
)

// serving is a member's metadata if its PostgreSQL server has responded since the rebalance began.
const serving = "serving"

// GroupMembers returns the names that the group's members passed to StayInGroup. The cluster may have to elect a
// coordinator first, so it retries Passing errors until ctx ends or giveUp returns true. giveUp may be nil.
func (c *Client) GroupMembers(ctx context.Context, group string, giveUp func() bool) ([]string, error) {
	var background sync.WaitGroup
	defer background.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for attempt := 1; ; attempt++ {
		members, err := c.describeGroup(ctx, group)
		if err == nil {
			var names []string
			for i := range members {
				names = append(names, members[i].GroupInstanceID)
			}
			return names, nil
		}
		c.conns.warm.Store(nil) // the coordinator may have moved

		if attempt == 1 { // a new cluster also lacks the transaction coordinator, which a relay needs next
			background.Go(func() { c.wakeTransactionCoordinator(ctx, group) })
		}
		if Classify(err).Class != Passing || giveUp != nil && giveUp() || retry.Wait(ctx, c.Timing.Backoff(Passing, attempt)) != nil {
			return nil, err
		}
	}
}

// wakeTransactionCoordinator makes the cluster find or create the coordinator for a transactional id. The request
// changes nothing, because no transaction has this producer.
func (c *Client) wakeTransactionCoordinator(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout.Allowed())
	defer cancel()
	if _, err := c.Metadata(ctx, []string{}); err != nil {
		return
	}
	if why, err := c.WhyNoFence(ctx); err != nil || why != "" {
		return
	}
	_, _ = c.API.EndTxn(ctx, &kafka.EndTxnRequest{TransactionalID: id, ProducerID: -1, ProducerEpoch: -1, Committed: true})
}

// ExplainGroupError returns why a group request failed, and what to do.
func (c *Client) ExplainGroupError(ctx context.Context, group string, err error) (cause string, hint *problem.Remedy) {
	switch {
	case errors.Is(err, kafka.GroupAuthorizationFailed):
		return ErrorText(err), problem.Do("grant READ on the group %s to walpost's principal", group)
	case NoCoordinator(err):
		return "the cluster has no group coordinator", problem.Plain(c.CoordinatorHint(ctx, groupTopic, "offsets.topic.replication.factor"))
	}
	return ErrorText(err), Classify(err).Hint
}

// CallMembers joins the group as caller to force a rebalance. For each member that rejoins, it reports whether
// that member's PostgreSQL server responds. It blocks until the sessions of killed members have expired.
func (c *Client) CallMembers(ctx context.Context, group, caller string) (serves map[string]bool, err error) {
	m := &member{client: c, group: group, name: caller, rebalanceTimeout: 2 * sessionTimeout}
	defer m.leave(ctx)
	for err = kafka.RebalanceInProgress; err == kafka.RebalanceInProgress; {
		err = m.join(ctx, "")
	}
	if err != nil {
		return nil, err
	}
	members, err := c.describeGroup(ctx, group)
	serves = make(map[string]bool)
	for i := range members {
		serves[members[i].GroupInstanceID] = string(members[i].MemberMetadata) == serving
	}
	return serves, err
}

func (c *Client) describeGroup(ctx context.Context, group string) ([]describegroups.ResponseGroupMember, error) {
	r, err := callCoordinator[*describegroups.Response](ctx, c, group, c.opt.RequestTimeout, 4, &describegroups.Request{Groups: []string{group}})
	if err != nil {
		return nil, err
	}
	var members []describegroups.ResponseGroupMember
	for _, g := range r.Groups {
		if g.ErrorCode != 0 {
			return nil, kafka.Error(g.ErrorCode)
		}
		members = append(members, g.Members...)
	}
	return members, nil
}

// StayInGroup keeps a static member in the group until ctx ends or another member takes its name. The name may
// contain the same characters as a topic's. serves is called at each rebalance; see CallMembers. report is
// called with nil after each join, and with the error while joining fails.
func (c *Client) StayInGroup(ctx context.Context, group, name string, serves func(context.Context) bool, report func(error)) {
	var refusal error // the error code of the previous attempt
	for attempt := 1; ctx.Err() == nil; attempt++ {
		began, joined := time.Now(), false
		m := &member{client: c, group: group, name: name, rebalanceTimeout: sessionTimeout}
		err := m.stay(ctx, serves, func() {
			joined = true
			report(nil)
		})
		if ctx.Err() != nil || err == kafka.FencedInstanceID {
			return
		}
		c.conns.warm.Store(nil) // the coordinator may have moved
		if joined && time.Since(began) > heartbeatInterval {
			attempt = 1 // brokers routinely close connections that are idle or whose login has expired
		}
		if _, isCode := errors.AsType[kafka.Error](err); isCode {
			refusal = err
		} else if refusal != nil && !joined && ClosedByBroker(err) { // the connection was idle during the backoff
			err, refusal = refusal, nil
		} else {
			refusal = nil
		}
		if attempt > QuietFailures {
			report(err)
		}
		c.opt.Log.Debug("cannot join the consumer group", zap.String("group", group), zap.Error(err))
		_ = retry.Wait(ctx, c.Timing.Backoff(Passing, attempt))
	}
}

// member is one membership in a group, from join to leave.
type member struct {
	client           *Client
	group, name      string
	rebalanceTimeout time.Duration
	id               string
	generation       int32
}

// stay joins the group and takes part in rebalances until a request fails.
func (m *member) stay(ctx context.Context, serves func(context.Context) bool, joined func()) error {
	defer m.leave(ctx)
	for state := ""; ; {
		err := m.join(ctx, state)
		if err == nil {
			joined()
			err = m.sendHeartbeats(ctx)
		}
		if err != kafka.RebalanceInProgress {
			return err
		}
		// Rejoin without leaving first, or the other members would conclude that this relay has stopped.
		if state = ""; serves(ctx) {
			state = serving
		}
	}
}

// join returns when all other members have rejoined or expired.
func (m *member) join(ctx context.Context, state string) error {
	joined, err := callCoordinator[*joingroup.Response](ctx, m.client, m.group, joinTimeout, 5, &joingroup.Request{
		GroupID: m.group, MemberID: m.id, GroupInstanceID: m.name, ProtocolType: "walpost",
		SessionTimeoutMS: int32(sessionTimeout.Milliseconds()), RebalanceTimeoutMS: int32(m.rebalanceTimeout.Milliseconds()),
		Protocols: []joingroup.RequestProtocol{{Name: "none", Metadata: []byte(state)}},
	})
	if err == nil {
		err = codeError(joined.ErrorCode)
	}
	if err != nil {
		return err
	}
	m.id, m.generation = joined.MemberID, joined.GenerationID
	synced, err := callCoordinator[*syncgroup.Response](ctx, m.client, m.group, joinTimeout, 3, &syncgroup.Request{
		GroupID: m.group, GenerationID: m.generation, MemberID: m.id, GroupInstanceID: m.name,
	})
	if err == nil {
		err = codeError(synced.ErrorCode)
	}
	return err
}

// sendHeartbeats returns when the member has to rejoin.
func (m *member) sendHeartbeats(ctx context.Context) error {
	for {
		if err := retry.Wait(ctx, heartbeatInterval); err != nil {
			return err
		}
		r, err := callCoordinator[*heartbeat.Response](ctx, m.client, m.group, sessionTimeout, 3, &heartbeat.Request{
			GroupID: m.group, GenerationID: m.generation, MemberID: m.id, GroupInstanceID: m.name,
		})
		if err == nil {
			err = heartbeatError(r)
		}
		if err != nil {
			return err
		}
	}
}

// heartbeatError returns the error of a response, whose two fields kafka-go decodes in the wrong order.
func heartbeatError(r *heartbeat.Response) error { return codeError(int16(r.ThrottleTimeMs)) }

func (m *member) leave(ctx context.Context) {
	if m.id == "" {
		return
	}
	_, _ = callCoordinator[*leavegroup.Response](context.WithoutCancel(ctx), m.client, m.group, time.Second, 3, &leavegroup.Request{
		GroupID: m.group, Members: []leavegroup.RequestMember{{MemberID: m.id, GroupInstanceID: m.name}},
	})
}

// callCoordinator sends a request of the given version to the group's coordinator.
func callCoordinator[R any](ctx context.Context, c *Client, group string, timeout time.Duration, version int16, request protocol.Message) (r R, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request = &groupRequest{request, group, version, c.opt.ClientID}
	if broker, known := c.conns.warmResults().coordinators[coordinated{kafka.CoordinatorKeyTypeConsumer, group}]; known {
		request = addressed{request, broker}
	}
	response, err := uncached{c.conns}.RoundTrip(ctx, nil, request)
	if err != nil {
		return r, err
	}
	return response.(R), nil
}

// groupRequest sends one of kafka-go's consumer group requests in a fixed version, because the library
// encodes the newest versions differently from what brokers expect.
type groupRequest struct {
	protocol.Message
	group    string
	version  int16
	clientID string
}

// Group implements protocol.GroupMessage: the library finds the coordinator.
func (r *groupRequest) Group() string { return r.group }

// Required implements protocol.RawExchanger.
func (*groupRequest) Required(map[protocol.ApiKey]int16) bool { return true }

// RawExchange implements protocol.RawExchanger.
func (r *groupRequest) RawExchange(conn io.ReadWriter) (protocol.Message, error) {
	return protocol.RoundTrip(conn, r.version, 1, r.clientID, r.Message)
}
