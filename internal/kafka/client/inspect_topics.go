package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/apiversions"
	"github.com/segmentio/kafka-go/protocol/describeconfigs"
	"github.com/segmentio/kafka-go/protocol/endtxn"
	"github.com/segmentio/kafka-go/protocol/heartbeat"
	"github.com/segmentio/kafka-go/protocol/metadata"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/kafkafacts"
)

// inspectCluster fills in the topics and ACLs. Each broker has its own copy of the ACLs, so each is asked.
func inspectCluster(ctx context.Context, connected []*inspected, wanted kafkafacts.Wanted, autoCreate bool, cluster *kafkafacts.Cluster) error {
	first := connected[0]
	for _, b := range connected {
		if b.ClusterID != first.ClusterID {
			return problem.New(fmt.Sprintf("%s is a broker of cluster %s, and %s of cluster %s", first.Address, first.ClusterID, b.Address, b.ClusterID), twoClusters.Hint)
		}
	}
	if len(first.brokers) == 0 {
		return errNoBrokers
	}
	if advertised := slices.DeleteFunc(slices.Clone(connected), func(b *inspected) bool { return !b.Advertised }); len(advertised) > 0 {
		connected, first = advertised, advertised[0]
	}
	answer, err := first.ask(ctx, &apiversions.Request{})
	if err != nil {
		return err
	}
	apis := APIs(answer.(*apiversions.Response).ApiKeys)
	if !apis.Has(protocol.InitProducerId) {
		return ErrNoProducers
	}
	cluster.NoFence = cmp.Or(first.noFence, apis.whyNoFence())
	names := wanted.Topics
	if cluster.Matched = len(names) == 0 && wanted.Matches != nil; cluster.Matched {
		if names, err = first.matching(ctx, wanted.Matches); err != nil {
			return err
		}
	}

	type result struct {
		metadata             protocol.Message
		err                  error
		transactional, group protocol.Message
	}
	results := make([]result, len(connected))
	var asked sync.WaitGroup
	for i, b := range connected {
		asked.Go(func() {
			r := &results[i]
			// Nil names would mean all topics.
			r.metadata, r.err = b.ask(ctx, &metadata.Request{TopicNames: append([]string{}, names...), IncludeTopicAuthorizedOperations: true, IncludeClusterAuthorizedOperations: true})
			if r.err != nil {
				return
			}
			// A broker checks the ACL first. It then refuses both requests, because there is no such producer or member.
			// Some services do not implement them, and the ACL stays unknown.
			if cluster.NoFence == "" {
				r.transactional, _ = b.ask(ctx, &endtxn.Request{TransactionalID: wanted.TransactionalID, ProducerID: -1, ProducerEpoch: -1, Committed: true})
			}
			r.group, _ = b.ask(ctx, &heartbeat.Request{GroupID: wanted.Group, MemberID: "walpost-check", GenerationID: -1})
		})
	}
	asked.Wait()

	topics := make([]kafkafacts.Topic, len(names))
	for i, r := range results {
		if r.err != nil {
			return fmt.Errorf("metadata from %s: %w", connected[i].Address, r.err)
		}
		addr, response := connected[i].Address, r.metadata.(*metadata.Response)
		for j, name := range names {
			found := metadata.ResponseTopic{Name: name, ErrorCode: int16(kafka.UnknownTopicOrPartition)}
			if at := slices.IndexFunc(response.Topics, func(t metadata.ResponseTopic) bool { return t.Name == name }); at >= 0 {
				found = response.Topics[at]
			}
			if i == 0 {
				topics[j] = topicFacts(&found)
			}
			addTopicAccess(&topics[j], addr, &found, response.ClusterAuthorizedOperations)
		}
		if answer, ok := r.transactional.(*endtxn.Response); ok {
			cluster.TransactionalID.Add(addr, kafka.Error(answer.ErrorCode) != kafka.TransactionalIDAuthorizationFailed)
		}
		if answer, ok := r.group.(*heartbeat.Response); ok {
			cluster.Group.Add(addr, !errors.Is(heartbeatError(answer), kafka.GroupAuthorizationFailed))
		}
	}
	cluster.Topics = topics
	first.addConfigs(ctx, autoCreate, cluster)
	return nil
}

// maxMatches limits the topics that are inspected because they match a pattern.
const maxMatches = 100

// matching lists the first existing topics that match.
func (b *inspected) matching(ctx context.Context, matches func(string) bool) (names []string, err error) {
	answer, err := b.ask(ctx, &metadata.Request{})
	if err != nil {
		return nil, err
	}
	for _, t := range answer.(*metadata.Response).Topics {
		if !t.IsInternal && matches(t.Name) {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return names[:min(len(names), maxMatches)], nil
}

func topicFacts(found *metadata.ResponseTopic) kafkafacts.Topic {
	t := kafkafacts.Topic{Name: found.Name, Partitions: len(found.Partitions)}
	switch code := kafka.Error(found.ErrorCode); code {
	case 0:
	case kafka.UnknownTopicOrPartition:
		t.Missing = true
	case kafka.TopicAuthorizationFailed:
		t.Hidden = true
	default:
		t.Err = withHint(code)
	}
	for i, p := range found.Partitions {
		if i == 0 {
			t.Replicas, t.InSync = len(p.ReplicaNodes), len(p.IsrNodes)
		}
		t.Replicas, t.InSync = min(t.Replicas, len(p.ReplicaNodes)), min(t.InSync, len(p.IsrNodes))
		if p.LeaderID < 0 {
			t.Leaderless++
		}
	}
	return t
}

// addTopicAccess reads the bit field of authorized operations. A principal that sees a topic may describe it, so a
// broker that omits that bit does not fill in the field.
func addTopicAccess(t *kafkafacts.Topic, addr string, found *metadata.ResponseTopic, onCluster int32) {
	has := func(operations int32, operation kafka.ACLOperationType) bool { return operations&(1<<operation) != 0 }
	on := found.TopicAuthorizedOperations
	if kafka.Error(found.ErrorCode) == kafka.TopicAuthorizationFailed {
		on = 0
	} else if !has(on, kafka.ACLOperationTypeDescribe) {
		return
	}
	t.Write.Add(addr, has(on, kafka.ACLOperationTypeWrite))
	t.Read.Add(addr, has(on, kafka.ACLOperationTypeRead))
	t.DescribeConfigs.Add(addr, has(on, kafka.ACLOperationTypeDescribeConfigs))
	t.Create.Add(addr, has(on, kafka.ACLOperationTypeCreate) || has(onCluster, kafka.ACLOperationTypeCreate))
}

const autoCreateConfig = "auto.create.topics.enable"

// addConfigs adds the settings that the broker shows. The relay works without them, so a refusal is no error.
func (b *inspected) addConfigs(ctx context.Context, autoCreate bool, cluster *kafkafacts.Cluster) {
	request := &describeconfigs.Request{}
	for _, t := range cluster.Topics {
		if t.Partitions > 0 {
			request.Resources = append(request.Resources, describeconfigs.RequestResource{
				ResourceType: int8(kafka.ResourceTypeTopic), ResourceName: t.Name, ConfigNames: []string{"min.insync.replicas", "cleanup.policy", "retention.ms"},
			})
		}
	}
	if own := slices.Index(Addresses(b.brokers), b.Address); own >= 0 && autoCreate {
		request.Resources = append(request.Resources, describeconfigs.RequestResource{
			ResourceType: int8(kafka.ResourceTypeBroker), ResourceName: strconv.Itoa(int(b.brokers[own].NodeID)), ConfigNames: []string{autoCreateConfig},
		})
	}
	if len(request.Resources) == 0 {
		return
	}
	answer, err := b.ask(ctx, request)
	if err != nil {
		return
	}
	for _, resource := range answer.(*describeconfigs.Response).Resources {
		configs := make(map[string]string)
		for _, entry := range resource.ConfigEntries {
			configs[entry.ConfigName] = entry.ConfigValue
		}
		if resource.ResourceType == int8(kafka.ResourceTypeBroker) {
			cluster.AutoCreate = configs[autoCreateConfig]
		} else if at := slices.IndexFunc(cluster.Topics, func(t kafkafacts.Topic) bool { return t.Name == resource.ResourceName }); at >= 0 {
			cluster.Topics[at].Configs = configs
		}
	}
}
