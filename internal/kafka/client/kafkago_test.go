package client

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/compress"
	"github.com/segmentio/kafka-go/protocol/heartbeat"
	"github.com/segmentio/kafka-go/protocol/metadata"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/testkit/fakekafka"
	"github.com/walpost/walpost/internal/testkit/must"
)

// withBroker runs a test in virtual time, with one broker that has the topic "a".
func withBroker(t *testing.T, test func(*testing.T, *kfake.Cluster, *Client)) {
	fakekafka.Virtual(t, func(t *testing.T) {
		cluster := fakekafka.NewCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "a"))
		test(t, cluster, newClient(t, cluster))
	})
}

// respondWith makes the cluster answer every request of one kind with a response that fill has completed.
func respondWith[R kmsg.Response](cluster *kfake.Cluster, key kmsg.Key, fill func(R)) {
	cluster.ControlKey(key.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		response := request.ResponseKind().(R)
		fill(response)
		return response, nil, true
	})
}

func TestKafkaGoMetadataCache(t *testing.T) {
	withBroker(t, func(t *testing.T, cluster *kfake.Cluster, c *Client) {
		expectBrokers := func(request kafka.Request, want int) {
			t.Helper()
			response, err := c.conns.roundTrip(t.Context(), request)
			must.OK(t, err)
			switch hidden := response.(type) {
			case opaque:
				response = hidden.Message
			case unrouted:
				response = hidden.Message
			}
			if got := len(response.(*metadata.Response).Brokers); got != want {
				t.Errorf("%T shows %d brokers, want %d", request, got, want)
			}
		}
		request := &metadata.Request{TopicNames: []string{}}
		expectBrokers(request, 1)
		_, _, err := cluster.AddNode(-1, 0)
		must.OK(t, err)
		expectBrokers(opaque{request}, 2)
		expectBrokers(unrouted{request}, 2)
		expectBrokers(request, 1)
		c.RefreshBrokers(t.Context())
		expectBrokers(request, 2)
	})
}

func TestKafkaGoRoutesByBrokerID(t *testing.T) {
	withBroker(t, func(t *testing.T, _ *kfake.Cluster, c *Client) {
		for broker, want := range map[leader]error{0: nil, anyBroker: nil, 99: kafka.BrokerNotAvailable} {
			if _, err := c.conns.roundTrip(t.Context(), opaque{addressed{&metadata.Request{}, broker}}); !errors.Is(err, want) {
				t.Errorf("broker %d: %v, want %v", broker, err, want)
			}
		}
	})
}

func TestKafkaGoWithoutCoordinator(t *testing.T) {
	withBroker(t, func(t *testing.T, cluster *kfake.Cluster, c *Client) {
		respondWith(cluster, kmsg.FindCoordinator, func(r *kmsg.FindCoordinatorResponse) {
			r.ErrorCode = kerr.CoordinatorNotAvailable.Code
			r.NodeID = -1
		})
		_, err := callCoordinator[*heartbeat.Response](t.Context(), c, "group", time.Minute, 3, &heartbeat.Request{GroupID: "group"})
		must.OK(t, err)
	})
}

func TestKafkaGoLendsConnections(t *testing.T) {
	withBroker(t, func(t *testing.T, _ *kfake.Cluster, c *Client) {
		borrow := func() *ProduceConn {
			synctest.Wait()
			p, err := c.Borrow(t.Context(), 0)
			must.OK(t, err)
			return p
		}
		first := borrow()
		second := borrow()
		if _, ours := first.conn.RemoteAddr().(*peer); !ours || first.version != codec.MaxProduceVersion || first.conn == second.conn {
			t.Errorf("address %T, version %d, shared: %t", first.conn.RemoteAddr(), first.version, first.conn == second.conn)
		}
		first.Release(true)
		second.Release(false)
		third := borrow()
		defer third.Release(false)
		if third.conn != first.conn {
			t.Error("the reusable connection was not returned to the pool")
		}
		_, err := third.conn.RoundTrip(&metadata.Request{})
		must.OK(t, err)
		if _, err := second.conn.RoundTrip(&metadata.Request{}); err == nil {
			t.Error("the connection is open after an error")
		}
	})
}

func TestKafkaGoTimeouts(t *testing.T) {
	for unanswered, want := range map[kmsg.Key]time.Duration{kmsg.ApiVersions: 3 * time.Second, kmsg.Metadata: 7 * time.Second} {
		fakekafka.RunVirtual(t, unanswered.Name(), func(t *testing.T) {
			cluster := fakekafka.NewCluster(t, kfake.NumBrokers(1))
			cluster.ControlKey(unanswered.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) { return nil, nil, true })
			transport := &kafka.Transport{Dial: fakekafka.Dial, DialTimeout: 3 * time.Second, MetadataTTL: 7 * time.Second}
			defer transport.CloseIdleConnections()
			began := time.Now()
			// The request waits for the cache's first attempt. Its result may already be that of the second.
			_, _ = transport.RoundTrip(t.Context(), kafka.TCP(cluster.ListenAddrs()...), &metadata.Request{})
			if got := time.Since(began); got != want {
				t.Errorf("waited %v of virtual time, want %v", got, want)
			}
		})
	}
}

func TestKafkaGoSwapsHeartbeatFields(t *testing.T) {
	withBroker(t, func(t *testing.T, cluster *kfake.Cluster, c *Client) {
		respondWith(cluster, kmsg.Heartbeat, func(r *kmsg.HeartbeatResponse) {
			r.ThrottleMillis = 5
			r.ErrorCode = kerr.RebalanceInProgress.Code
		})
		response, err := callCoordinator[*heartbeat.Response](t.Context(), c, "group", time.Minute, 3, &heartbeat.Request{GroupID: "group"})
		must.OK(t, err)
		if err := heartbeatError(response); !errors.Is(err, kafka.RebalanceInProgress) {
			t.Errorf("got %v, want REBALANCE_IN_PROGRESS", err)
		}
	})
}

func TestKafkaGoReadsBothSnappyFormats(t *testing.T) {
	const raw = "\x03\x08abc"
	for _, data := range []string{raw, "\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01\x00\x00\x00\x05" + raw} {
		reader := compress.Snappy.Codec().NewReader(strings.NewReader(data))
		got, err := io.ReadAll(reader)
		must.OK(t, errors.Join(err, reader.Close()))
		if !bytes.Equal(got, []byte("abc")) {
			t.Errorf("%q decodes to %q", data, got)
		}
	}
}

func TestKafkaGoLoginError(t *testing.T) {
	withBroker(t, func(t *testing.T, cluster *kfake.Cluster, c *Client) {
		const message = "the broker's reason"
		respondWith(cluster, kmsg.SASLHandshake, func(*kmsg.SASLHandshakeResponse) {})
		respondWith(cluster, kmsg.SASLAuthenticate, func(r *kmsg.SASLAuthenticateResponse) {
			r.ErrorCode = kerr.SaslAuthenticationFailed.Code
			r.ErrorMessage = new(message)
		})
		c.conns.mechanism = plain.Mechanism{}
		c.conns.reconnect(c.Bootstrap())
		_, err := c.API.Metadata(t.Context(), &kafka.MetadataRequest{})
		if !errors.Is(err, kafka.SASLAuthenticationFailed) {
			t.Fatalf("got %v, want SASL_AUTHENTICATION_FAILED", err)
		}
		if got := ErrorText(err); got != codeTexts[kafka.SASLAuthenticationFailed]+": "+message {
			t.Errorf("%q is reworded to %q", err, got)
		}
	})
}
