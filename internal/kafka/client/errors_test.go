package client

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"
)

// TestSaid: people read sentences, and no numbers of the protocol.
func TestSaid(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		err  error
		want string
	}{
		{fmt.Errorf("register partitions: %w", kafka.GroupCoordinatorNotAvailable), "register partitions: no coordinator is available"},
		{fmt.Errorf("metadata: %w", context.DeadlineExceeded), "metadata: timed out waiting for a response"},
		{fmt.Errorf("fetch: %w", io.EOF), "fetch: the broker closed the connection"},
	} {
		if got := ErrorText(test.err); got != test.want {
			t.Errorf("%q, want %q", got, test.want)
		}
	}
	for code := kafka.Error(1); code < 130; code++ {
		if text := ErrorText(code); text == "" || strings.HasPrefix(text, "[") {
			t.Errorf("code %d is raw: %q", int(code), text)
		}
	}
}

func TestErrorNamesItsSubject(t *testing.T) {
	t.Parallel()
	for want, e := range map[string]Error{
		`kafka: x (tls)`:                 {Partition: -1, Verdict: Verdict{Reason: "tls"}, Detail: "x"},
		`topic "t": REASON`:              {Topic: "t", Partition: -1, Verdict: Verdict{Reason: "REASON"}, Detail: "REASON"},
		`topic "t" partition 0: why (R)`: {Topic: "t", Verdict: Verdict{Reason: "R"}, Detail: "why"},
	} {
		if got := e.Error(); got != want {
			t.Errorf("Error() = %q, want %q", got, want)
		}
	}
}
