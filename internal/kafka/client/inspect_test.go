package client

import (
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/kafkafacts"
	"github.com/walpost/walpost/internal/testkit/fakekafka"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestInspectWaitsForTheRequestTimeout(t *testing.T) {
	_, err := net.LookupHost("localhost") // the resolver must not be initialized inside a bubble
	must.OK(t, err)
	for timeout, want := range map[time.Duration]kafkafacts.Step{6 * time.Second: kafkafacts.Login, 10 * time.Second: kafkafacts.Connected} {
		fakekafka.RunVirtual(t, timeout.String(), func(t *testing.T) {
			cluster := fakekafka.NewCluster(t, kfake.NumBrokers(1))
			cluster.Control(func(kmsg.Request) (kmsg.Response, error, bool) {
				cluster.DropControl()
				time.Sleep(7 * time.Second) // in virtual time
				return nil, nil, false
			})
			c, err := New(Options{Brokers: cluster.ListenAddrs(), Dial: fakekafka.Dial, RequestTimeout: timeout})
			must.OK(t, err)
			defer c.CloseIdle()
			if got := c.Inspect(t.Context(), func() kafkafacts.Wanted { return kafkafacts.Wanted{} }, false).Brokers[0]; got.Reached != want {
				t.Errorf("got %+v, want stage %d", got, want)
			}
		})
	}
}
