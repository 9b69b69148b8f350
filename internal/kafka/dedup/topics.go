package dedup

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

// ErrHidden is the error that Kafka returns for a topic that is TopicInfo.Hidden.
var ErrHidden error = kafka.TopicAuthorizationFailed

// TopicInfo says whether a topic would still have an old event.
type TopicInfo struct {
	Exists     bool
	Hidden     bool // the principal may not describe the topic, so Kafka does not reveal whether it exists
	Empty      bool
	Compacted  bool
	Keeps      time.Duration // retention.ms; zero if the topic does not delete by age
	Bounded    bool          // the topic deletes by size
	Tombstones time.Duration // delete.retention.ms
	Unknown    error         // why the topic's configuration could not be read, or nil
}

// DescribeTopics returns the TopicInfo of the topics that exist or are hidden.
func (r *Reader) DescribeTopics(ctx context.Context, topics []string) (map[string]TopicInfo, error) {
	starts, err := r.OffsetsSince(ctx, Since{Topics: func(name string) bool { return slices.Contains(topics, name) }})
	if err != nil {
		return nil, err
	}
	s := r.Survey(nil)
	bounds, err := s.bounds(ctx, starts)
	if err != nil {
		return nil, err
	}
	infos := make(map[string]TopicInfo, len(topics))
	for p, b := range bounds {
		info, seen := infos[p.Topic]
		infos[p.Topic] = TopicInfo{Exists: true, Empty: (info.Empty || !seen) && b.First == b.Last}
	}
	request := &kafka.DescribeConfigsRequest{}
	for name := range infos {
		request.Resources = append(request.Resources, kafka.DescribeConfigRequestResource{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: name, ConfigNames: []string{"cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms"},
		})
	}
	if err := s.addHidden(ctx, topics, infos); err != nil {
		return nil, err
	}
	if len(request.Resources) == 0 {
		return infos, nil
	}
	var response *kafka.DescribeConfigsResponse
	if err := s.Retry(ctx, func(call context.Context) (err error) {
		response, err = r.API.DescribeConfigs(call, request)
		return err
	}); err != nil {
		return nil, err
	}
	for i := range response.Resources {
		config := &response.Resources[i]
		infos[config.ResourceName] = infos[config.ResourceName].withConfig(config)
	}
	return infos, nil
}

// addHidden adds the topics that the principal may not describe. The list of all topics omits them, so only a
// request by name reveals them.
func (s *Survey) addHidden(ctx context.Context, topics []string, infos map[string]TopicInfo) error {
	unlisted := slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return infos[name].Exists })
	if len(unlisted) == 0 {
		return nil
	}
	return s.Retry(ctx, func(call context.Context) error {
		cluster, err := s.reader.Metadata(call, unlisted)
		if err != nil {
			return err
		}
		for _, topic := range cluster.Topics {
			if kafka.Error(topic.ErrorCode) == kafka.TopicAuthorizationFailed {
				infos[topic.Name] = TopicInfo{Hidden: true}
			}
		}
		return nil
	})
}

func (i TopicInfo) withConfig(config *kafka.DescribeConfigResponseResource) TopicInfo {
	i.Unknown = config.Error
	if config.Error == nil && len(config.ConfigEntries) == 0 {
		i.Unknown = errors.New("the cluster does not report the topic's cleanup.policy")
	}
	deletes := false
	for _, e := range config.ConfigEntries {
		n, err := strconv.ParseInt(e.ConfigValue, 10, 64)
		duration := time.Duration(min(n, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
		switch {
		case e.ConfigName == "cleanup.policy":
			i.Compacted, deletes = strings.Contains(e.ConfigValue, "compact"), strings.Contains(e.ConfigValue, "delete")
		case err != nil || n < 0: // unlimited
		case e.ConfigName == "retention.ms":
			i.Keeps = max(duration, time.Millisecond)
		case e.ConfigName == "retention.bytes":
			i.Bounded = true
		case e.ConfigName == "delete.retention.ms":
			i.Tombstones = duration
		}
	}
	if !deletes {
		i.Keeps, i.Bounded = 0, false
	}
	return i
}
