package client

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/base/problem"
)

func TestHintVariants(t *testing.T) {
	t.Parallel()
	lagging, addrs := Replicas{Lagging: []int32{1, 3}}, []string{"kafka:9092"}
	for name, c := range map[string]struct{ hint, want, unwanted string }{
		"lagging followers are named":     {ClassifyCode(kafka.RequestTimedOut).WithReplicas(lagging).Hint.String(), "check brokers 1, 3:", anyFollowers},
		"no follower is known to lag":     {ClassifyCode(kafka.NotEnoughReplicas).WithReplicas(Replicas{}).Hint.String(), "start " + anyFollowers, "%"},
		"a single replica":                {ClassifyCode(kafka.NotEnoughReplicas).WithReplicas(Replicas{Single: true}).Hint.String(), "only one replica", "start"},
		"a hint without followers":        {ClassifyCode(kafka.MessageSizeTooLarge).WithReplicas(lagging).Hint.String(), "max.message.bytes", "brokers 1"},
		"hidden records":                  {HiddenRecords(lagging).Hint.String(), "start brokers 1, 3, or lower", anyFollowers},
		"a stalled read":                  {problem.Hint(&StalledError{kafka.OffsetNotAvailable}), "start " + anyFollowers, "no action"},
		"a silent advertised broker":      {Classify(os.ErrDeadlineExceeded).WithAdvertised(addrs).Hint.String(), "kafka:9092: " + silentBroker, wrongListener},
		"a closed advertised broker":      {Classify(io.EOF).WithAdvertised(addrs).Hint.String(), "kafka:9092: start", silentBroker},
		"a routine disconnect":            {Classify(io.EOF).AsRoutineDisconnect().Hint.String(), "If this persists: check that kafka.tls", "if this persists"},
		"a routine disconnect, addresses": {Classify(io.EOF).WithAdvertised(addrs).AsRoutineDisconnect().Hint.String(), "If this persists: the cluster responds", wrongListener},
	} {
		if !strings.Contains(c.hint, c.want) || strings.Contains(c.hint, c.unwanted) {
			t.Errorf("%s: hint %q, want one with %q and without %q", name, c.hint, c.want, c.unwanted)
		}
	}
}
