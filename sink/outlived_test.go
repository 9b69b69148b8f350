package sink

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
)

// TestOutlived: records that are older than their topic keeps them are not to be published, unless they
// get the time of sending.
func TestOutlived(t *testing.T) { virtual(t, testOutlived) }
func testOutlived(t *testing.T) {
	c := newCluster(t)
	admin(t, c, func(ctx context.Context, client *kafka.Client) error {
		resp, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{
			Topic: "t", NumPartitions: 1, ReplicationFactor: 1, ConfigEntries: []kafka.ConfigEntry{{ConfigName: "retention.ms", ConfigValue: "600000"}},
		}}})
		if err != nil {
			return err
		}
		return resp.Errors["t"]
	})
	list := []*Record{{Topic: "t", Time: time.Now()}, {Topic: "t", Time: time.Now().Add(-11 * time.Minute)}}
	err := newRig(t, c, nil).start(t).Outlived(t.Context(), list)
	if err == nil || !strings.Contains(err.Error(), "keeps records for 10m0s") {
		t.Errorf("with their own time: %v", err)
	}
	if err := newRig(t, c, func(o *Options) { o.LateAfter = 10 * time.Second }).start(t).Outlived(t.Context(), list); err != nil {
		t.Errorf("with the time of sending: %v", err)
	}
	list[1].Dated = true
	if err := newRig(t, c, func(o *Options) { o.LateAfter = 10 * time.Second }).start(t).Outlived(t.Context(), list); err == nil {
		t.Error("a time that the application has chosen: no error")
	}
}
