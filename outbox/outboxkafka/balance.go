package outboxkafka

import (
	"context"
	"fmt"
	"slices"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/consumer"
	"github.com/segmentio/kafka-go/protocol/joingroup"
	"github.com/segmentio/kafka-go/protocol/syncgroup"
)

// balance divides the partitions among the members, which is the job of the group's leader.
func (m *membership) balance(ctx context.Context, joined *joingroup.Response) ([]syncgroup.RequestAssignment, error) {
	balancers := m.runner.opt.Balancers
	chosen := slices.IndexFunc(balancers, func(b kafka.GroupBalancer) bool { return b.ProtocolName() == joined.ProtocolName })
	if chosen < 0 {
		return nil, kafka.InconsistentGroupProtocol
	}
	var members []kafka.GroupMember
	var topics []string
	for _, member := range joined.Members {
		var subscription consumer.Subscription
		if err := protocol.Unmarshal(member.Metadata, protocolVersion, &subscription); err != nil {
			return nil, fmt.Errorf("read the subscription of member %q: %w", member.MemberID, err)
		}
		members = append(members, kafka.GroupMember{ID: member.MemberID, Topics: subscription.Topics, UserData: subscription.UserData})
		topics = append(topics, subscription.Topics...)
	}
	slices.Sort(topics)
	partitions, err := m.listCurrentPartitions(ctx, slices.Compact(topics))
	if err != nil {
		return nil, err
	}
	return encodePlan(balancers[chosen].AssignGroups(members, partitions))
}

// listCurrentPartitions returns the topics' partitions. It uses a new client, whose cache cannot be older than a member's.
func (m *membership) listCurrentPartitions(ctx context.Context, topics []string) ([]kafka.Partition, error) {
	client, closeClient := m.runner.newClientAt([]string{m.coordinator.Addr.String()}, topics, requestTimeout)
	defer closeClient()
	byTopic, err := listPartitions(ctx, client, topics)
	if err != nil {
		return nil, err
	}
	var partitions []kafka.Partition
	for _, topic := range topics {
		partitions = append(partitions, byTopic[topic]...)
		if len(byTopic[topic]) == 0 {
			delete(m.runner.partitionCounts, topic) // so that the topic's return causes a rebalance
		}
	}
	return partitions, nil
}

func encodePlan(plan kafka.GroupMemberAssignments) ([]syncgroup.RequestAssignment, error) {
	var encoded []syncgroup.RequestAssignment
	for memberID, topics := range plan {
		var share consumer.Assignment
		for topic, partitions := range topics {
			assigned := consumer.TopicPartition{Topic: topic}
			for _, partition := range partitions {
				assigned.Partitions = append(assigned.Partitions, int32(partition))
			}
			share.AssignedPartitions = append(share.AssignedPartitions, assigned)
		}
		data, err := protocol.Marshal(protocolVersion, share)
		if err != nil {
			return nil, err
		}
		encoded = append(encoded, syncgroup.RequestAssignment{MemberID: memberID, Assignment: data})
	}
	return encoded, nil
}
