package sink

import (
	"context"
	"errors"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/describegroups"
	"github.com/segmentio/kafka-go/protocol/heartbeat"
	"github.com/segmentio/kafka-go/protocol/joingroup"
	"github.com/segmentio/kafka-go/protocol/leavegroup"
	"github.com/segmentio/kafka-go/protocol/syncgroup"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/kafkawire"
)

// Kafka knows which members of a consumer group live. A relay that streams is a member
// of a group that reads nothing, so that another one can find out whether it is there
// without doing anything to it.
const (
	memberTimeout   = 10 * time.Second // the cluster forgets a member after this time without a heartbeat
	memberHeartbeat = time.Second      // a member that lives answers Call within this time
	joinTimeout     = 30 * time.Second // the cluster may let the first member of a group wait
)

// serving is what a member says of itself when its server has answered it since it was called.
const serving = "serving"

// GroupMembers lists the members of a group by the names that they gave to StayInGroup. The
// cluster may have to choose a coordinator for the group first. So GroupMembers asks until there
// is one, or until the cluster has answered other requests for as long as limit says. While the
// cluster does not answer at all, GroupMembers waits.
func (k *Kafka) GroupMembers(ctx context.Context, group string, limit time.Duration) (members []string, err error) {
	defer k.disconnect()
	patience := &patience{k: k, limit: limit}
	var failed time.Time
	for attempt := 1; ; attempt++ {
		members, err = k.members(ctx, group)
		if err == nil {
			return members, nil
		}
		if attempt == 1 {
			// The transaction coordinator may have to be made, too, and is needed next.
			asked, stop := k.askAhead(ctx, group)
			defer func() { stop(); <-asked }()
		}
		if classify(err).class != Passing || patience.over(&failed) || retry.Wait(ctx, k.timing.backoff(Passing, attempt)) != nil {
			spent := patience.failing(&failed)
			k.mu.Lock()
			k.startWaited = spent
			k.mu.Unlock()
			return nil, err
		}
	}
}

// askAhead makes the cluster look for the coordinator of a transactional id. It changes
// nothing: no transaction has such a producer.
func (k *kafkaClient) askAhead(ctx context.Context, id string) (done <-chan struct{}, stop func()) {
	ctx, stop = context.WithCancel(ctx)
	asked := make(chan struct{})
	go func() {
		defer close(asked)
		_ = k.stillOurs(ctx, id, producer{id: -1, epoch: -1}) // whatever the answer is
	}()
	return asked, stop
}

// ExplainGroupError says why the members of a group cannot be seen, and what to do about it.
func (k *Kafka) ExplainGroupError(ctx context.Context, group string, err error) string {
	switch {
	case errors.Is(err, kafka.GroupAuthorizationFailed):
		return errorText(err) + "; grant READ on the group " + group + " to it"
	case noCoordinator(err):
		return "the cluster has no group coordinator; " + k.toCoordinator(ctx, groupTopic, "offsets.topic.replication.factor")
	}
	return errorText(err) + "; " + classify(err).hint
}

// CallMembers makes the members of a group join it again. It gives the names of those that do, and
// whether their PostgreSQL servers answer. It takes as long as the cluster needs to forget members
// that were killed. caller is the name of this relay.
func (k *kafkaClient) CallMembers(ctx context.Context, group, caller string) (serves map[string]bool, err error) {
	defer k.disconnect()
	m := &member{k: k, group: group, name: caller, patience: 2 * memberTimeout}
	defer m.leave(ctx)
	for err = kafka.RebalanceInProgress; err == kafka.RebalanceInProgress; {
		err = m.join(ctx, "") // all other members join again, too
	}
	if err != nil {
		return nil, err
	}
	list, err := k.describe(ctx, group)
	serves = make(map[string]bool)
	for i := range list {
		serves[list[i].GroupInstanceID] = string(list[i].MemberMetadata) == serving
	}
	return serves, err
}

func (k *kafkaClient) members(ctx context.Context, group string) ([]string, error) {
	list, err := k.describe(ctx, group)
	var names []string
	for i := range list {
		names = append(names, list[i].GroupInstanceID)
	}
	return names, err
}

func (k *kafkaClient) describe(ctx context.Context, group string) ([]describegroups.ResponseGroupMember, error) {
	r, err := groupCall[*describegroups.Response](ctx, k, k.opt.RequestTimeout,
		kafkawire.GroupRequest{GroupID: group, Version: 4, Message: &describegroups.Request{Groups: []string{group}}})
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

// StayInGroup makes this relay a member of the group until ctx ends. Another member of the same name
// takes its place. The name may have the characters that a topic's name can have. serves says
// whether the PostgreSQL server that the relay streams from answers: Call asks for that. tell
// gets nil when the relay is a member, and else the reason why it is none.
func (k *kafkaClient) StayInGroup(ctx context.Context, group, name string, serves func(context.Context) bool, tell func(error)) {
	defer k.disconnect()
	var refused error // Kafka's answer to the last attempt
	for attempt := 1; ctx.Err() == nil; attempt++ {
		began, was := time.Now(), false
		m := &member{k: k, group: group, name: name, patience: memberTimeout}
		err := m.stay(ctx, serves, func(err error) {
			was = was || err == nil
			tell(err)
		})
		if ctx.Err() != nil || err == kafka.FencedInstanceID {
			return
		}
		if was && time.Since(began) > memberHeartbeat {
			attempt = 1 // brokers end connections that are idle, or whose login is old
		}
		if _, answered := errors.AsType[kafka.Error](err); answered {
			refused = err
		} else if refused != nil && !was && closedByBroker(err) { // it was idle during the pause
			err, refused = refused, nil
		} else {
			refused = nil
		}
		if attempt > quietFailures {
			tell(err)
		}
		k.log.Debug("not a member of the group", zap.String("group", group), zap.Error(err))
		_ = retry.Wait(ctx, k.timing.backoff(Passing, attempt))
	}
}

// member of a group, from join to leave.
type member struct {
	k           *kafkaClient
	group, name string
	patience    time.Duration // with the others, when the group is arranged again
	id          string
	generation  int32
}

// stay joins, and stays as long as it can.
func (m *member) stay(ctx context.Context, serves func(context.Context) bool, tell func(error)) error {
	defer m.leave(ctx)
	for says := ""; ; {
		err := m.join(ctx, says)
		if err == nil {
			tell(nil)
			err = m.live(ctx)
		}
		if err != kafka.RebalanceInProgress {
			return err
		}
		// Another member has joined or left, so we join again. If we left the group first, the
		// others would take us for stopped.
		if says = ""; serves(ctx) {
			says = serving
		}
	}
}

// join returns when all others have joined again, or are forgotten.
func (m *member) join(ctx context.Context, says string) error {
	joined, err := groupCall[*joingroup.Response](ctx, m.k, joinTimeout, kafkawire.GroupRequest{GroupID: m.group, Version: 5, Message: &joingroup.Request{
		GroupID: m.group, MemberID: m.id, GroupInstanceID: m.name, ProtocolType: "walpost",
		SessionTimeoutMS: int32(memberTimeout.Milliseconds()), RebalanceTimeoutMS: int32(m.patience.Milliseconds()),
		Protocols: []joingroup.RequestProtocol{{Name: "none", Metadata: []byte(says)}},
	}})
	if err == nil {
		err = refusal(joined.ErrorCode)
	}
	if err != nil {
		return err
	}
	m.id, m.generation = joined.MemberID, joined.GenerationID
	synced, err := groupCall[*syncgroup.Response](ctx, m.k, joinTimeout, kafkawire.GroupRequest{GroupID: m.group, Version: 3, Message: &syncgroup.Request{
		GroupID: m.group, GenerationID: m.generation, MemberID: m.id, GroupInstanceID: m.name,
	}})
	if err == nil {
		err = refusal(synced.ErrorCode)
	}
	return err
}

// live returns when the member has to join again.
func (m *member) live(ctx context.Context) error {
	for {
		if err := retry.Wait(ctx, memberHeartbeat); err != nil {
			return err
		}
		r, err := groupCall[*heartbeat.Response](ctx, m.k, memberTimeout, kafkawire.GroupRequest{GroupID: m.group, Version: 3, Message: &heartbeat.Request{
			GroupID: m.group, GenerationID: m.generation, MemberID: m.id, GroupInstanceID: m.name,
		}})
		if err == nil {
			// The library takes the two fields of the answer in the wrong order.
			err = refusal(int16(r.ThrottleTimeMs))
		}
		if err != nil {
			return err
		}
	}
}

func (m *member) leave(ctx context.Context) {
	if m.id == "" {
		return
	}
	leaving, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_, _ = groupCall[*leavegroup.Response](leaving, m.k, time.Second, kafkawire.GroupRequest{GroupID: m.group, Version: 3, Message: &leavegroup.Request{
		GroupID: m.group, Members: []leavegroup.RequestMember{{MemberID: m.id, GroupInstanceID: m.name}},
	}})
}

func refusal(code int16) error {
	if code == 0 {
		return nil
	}
	return kafka.Error(code)
}

// groupCall sends a request to the coordinator of the group.
func groupCall[R any](ctx context.Context, k *kafkaClient, timeout time.Duration, call kafkawire.GroupRequest) (r R, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	call.ClientID = k.opt.ClientID
	response, err := k.client.Transport.RoundTrip(ctx, k.client.Addr, &call)
	if err != nil {
		return r, err
	}
	return response.(R), nil
}
