package client

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/testkit/fakekafka"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestRedpandaIsRecognized(t *testing.T) { fakekafka.Virtual(t, testRedpandaIsRecognized) }
func testRedpandaIsRecognized(t *testing.T) {
	for id, want := range map[string]string{
		"redpanda.7f3c1d2e":      fenceOnRedpanda,
		"redpanda.initializing":  fenceOnRedpanda, // Metadata hides this id
		"redpandaQ2y9Zk1TbXw4aA": "",
	} {
		c := newClient(t, fakekafka.NewCluster(t, kfake.NumBrokers(1), kfake.ClusterID(id)))
		_, err := c.Metadata(t.Context(), []string{})
		must.OK(t, err)
		got, err := c.WhyNoFence(t.Context())
		must.OK(t, err)
		if got != want {
			t.Errorf("cluster %s: got %q, want %q", id, got, want)
		}
	}
}
