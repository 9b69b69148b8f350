package outboxkafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/consumer"
	"github.com/segmentio/kafka-go/protocol/heartbeat"
	"github.com/segmentio/kafka-go/protocol/joingroup"
	"github.com/segmentio/kafka-go/protocol/leavegroup"
	"github.com/segmentio/kafka-go/protocol/syncgroup"
)

const (
	protocolType = "consumer"
	// protocolVersion is the version of subscriptions and assignments. Later versions only append
	// fields, which the kafka.ConsumerGroup of an older runner refuses.
	protocolVersion = 0
)

// membership sends a member's requests to the group's coordinator. It replaces kafka.ConsumerGroup, which creates
// missing topics, stays with the first broker that accepts a connection, and rejoins whenever a login expires.
type membership struct {
	runner *Runner
	topics []string

	coordinator *kafka.Client // independent of Options.Brokers, which may be down
	disconnect  func()
	memberID    string
	generation  int32
	nextAddress string    // the coordinator for the next join, if it needs no lookup
	lastCommit  time.Time // when commitOffsets last sent a commit or checked the coordinator
}

// join takes part in a rebalance, and returns this member's partitions.
func (m *membership) join(ctx context.Context) ([]consumer.TopicPartition, error) {
	if err := m.connect(ctx); err != nil {
		return nil, fmt.Errorf("find the group's coordinator: %w", err)
	}
	joined, err := m.requestJoin(ctx)
	if errors.Is(err, kafka.MemberIDRequired) {
		m.memberID = joined.MemberID
		joined, err = m.requestJoin(ctx)
	}
	if errors.Is(err, kafka.UnknownMemberId) {
		m.memberID = ""
	}
	if err != nil {
		return nil, err
	}
	m.memberID = joined.MemberID
	m.generation = joined.GenerationID
	var plan []syncgroup.RequestAssignment
	if joined.LeaderID == m.memberID {
		plan, err = m.balance(ctx, joined)
		if err != nil {
			return nil, fmt.Errorf("assign the partitions: %w", err)
		}
	}
	return m.requestSync(ctx, joined.ProtocolName, plan)
}

// requestJoin sends the subscription, and waits for the other members. It also returns a response that has an error code.
func (m *membership) requestJoin(ctx context.Context) (*joingroup.Response, error) {
	o := &m.runner.opt
	request := &joingroup.Request{
		GroupID: o.Group, MemberID: m.memberID, ProtocolType: protocolType,
		SessionTimeoutMS:   int32(o.SessionTimeout.Milliseconds()),
		RebalanceTimeoutMS: int32(o.RebalanceTimeout.Milliseconds()),
	}
	for _, balancer := range o.Balancers {
		userData, err := balancer.UserData()
		if err != nil {
			return nil, fmt.Errorf("balancer %q: %w", balancer.ProtocolName(), err)
		}
		subscription, err := protocol.Marshal(protocolVersion, consumer.Subscription{Topics: m.topics, UserData: userData})
		if err != nil {
			return nil, err
		}
		request.Protocols = append(request.Protocols, joingroup.RequestProtocol{Name: balancer.ProtocolName(), Metadata: subscription})
	}
	response, err := send[*joingroup.Response](ctx, m.coordinator, o.RebalanceTimeout+o.coordinatorTimeout(), request)
	if err != nil {
		return nil, err
	}
	return response, errorOfCode(response.ErrorCode)
}

// requestSync sends the leader's plan, or waits for it, and returns this member's part.
func (m *membership) requestSync(ctx context.Context, balancer string, plan []syncgroup.RequestAssignment) ([]consumer.TopicPartition, error) {
	o := &m.runner.opt
	response, err := send[*syncgroup.Response](ctx, m.coordinator, o.SessionTimeout+o.coordinatorTimeout(), &syncgroup.Request{
		GroupID: o.Group, MemberID: m.memberID, GenerationID: m.generation,
		ProtocolType: protocolType, ProtocolName: balancer, Assignments: plan,
	})
	if err != nil {
		return nil, err
	}
	if response.ErrorCode != 0 || len(response.Assignments) == 0 {
		return nil, errorOfCode(response.ErrorCode)
	}
	var own consumer.Assignment
	err = protocol.Unmarshal(response.Assignments, protocolVersion, &own)
	return own.AssignedPartitions, err
}

// sendHeartbeats keeps the membership alive until ctx or the generation ends, and returns the reason.
func (m *membership) sendHeartbeats(ctx context.Context) error {
	o := &m.runner.opt
	request := &heartbeat.Request{GroupID: o.Group, MemberID: m.memberID, GenerationID: m.generation}
	for sleep(ctx, max(o.SessionTimeout/10, 100*time.Millisecond)) {
		response, err := send[*heartbeat.Response](ctx, m.coordinator, o.coordinatorTimeout(), request)
		if err != nil {
			return err
		}
		if err := heartbeatError(response); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// heartbeatError returns the response's error. Kafka sends four bytes of throttle time and then the error code, but kafka-go
// declares the fields in the opposite order. Encoding them again restores the bytes, also if a later kafka-go corrects that.
func heartbeatError(response *heartbeat.Response) error {
	wire, err := protocol.Marshal(1, *response)
	if err != nil {
		return err
	}
	return errorOfCode(int16(binary.BigEndian.Uint16(wire[4:])))
}

// leave ends the membership, also after ctx has ended.
func (m *membership) leave(ctx context.Context) {
	defer m.disconnect()
	if m.memberID == "" {
		return
	}
	o := &m.runner.opt
	request := &leavegroup.Request{GroupID: o.Group, Members: []leavegroup.RequestMember{{MemberID: m.memberID}}}
	// After a failure, the member's session expires.
	_, _ = send[*leavegroup.Response](context.WithoutCancel(ctx), m.coordinator, o.coordinatorTimeout(), request)
}
