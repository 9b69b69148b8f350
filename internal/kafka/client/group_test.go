package client

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/fakekafka"
)

// TestRefusalOutlastsAnIdleConnection: the group refuses us, and the broker closes the connection in each pause. The reason stays the refusal.
func TestRefusalOutlastsAnIdleConnection(t *testing.T) {
	fakekafka.Virtual(t, testRefusalOutlastsAnIdleConnection)
}
func testRefusalOutlastsAnIdleConnection(t *testing.T) {
	c := fakekafka.NewCluster(t, kfake.NumBrokers(1))
	var asked atomic.Int32
	c.ControlKey(int16(kmsg.JoinGroup), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if asked.Add(1)%2 == 0 {
			return nil, errors.New("the connection is closed"), true
		}
		response := request.ResponseKind().(*kmsg.JoinGroupResponse)
		response.ErrorCode = kerr.InvalidSessionTimeout.Code
		return response, nil, true
	})
	client := newClient(t, c)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	told := 0
	client.StayInGroup(ctx, "walpost-test", "relay", func(context.Context) bool { return true }, func(err error) {
		if !errors.Is(err, kafka.InvalidSessionTimeout) {
			t.Errorf("the reason is %v", err)
		}
		if told++; told == 4 {
			stop()
		}
	})
	if told != 4 {
		t.Errorf("%d reasons were told", told)
	}
}
