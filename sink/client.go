package sink

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// kafkaClient is the part of Kafka that sends requests. Its methods need neither Run nor Kafka.mu.
type kafkaClient struct {
	opt      Options
	log      *zap.Logger
	observer Observer
	timing   timing
	client   *client.Client
	dedup    *dedup.Reader
	freezes  freezes
	runEnded atomic.Bool // Run has returned
}

// Client returns the producer's connection pool, for the relay's other requests.
func (k *Kafka) Client() *client.Client { return k.client }

// String names the brokers; it holds no credentials.
func (k *kafkaClient) String() string { return "kafka " + strings.Join(k.opt.Brokers, ",") }

// disconnect closes the connections if Run has ended. Methods that ask Kafka beside Run
// defer it: their requests may open connections after Run has closed its own.
func (k *kafkaClient) disconnect() {
	if k.runEnded.Load() {
		k.client.CloseIdle()
	}
}

// WarmUp opens the connections and finds the coordinators that GroupMembers and Recover need.
// Calling it is optional.
func (k *Kafka) WarmUp(ctx context.Context, group, transactionalID string) {
	defer k.disconnect()
	k.client.WarmUp(ctx, group, transactionalID)
}

// GroupMembers lists the members of a group by the names that they gave to StayInGroup. The
// cluster may have to choose a coordinator for the group first. So GroupMembers asks until there
// is one, or until the cluster has answered other requests for as long as limit says. While the
// cluster does not answer at all, GroupMembers waits.
func (k *Kafka) GroupMembers(ctx context.Context, group string, limit time.Duration) (members []string, err error) {
	defer k.disconnect()
	budget := k.dedup.NewBudget(limit)
	var failed time.Time
	members, err = k.client.GroupMembers(ctx, group, func() bool { return budget.Charge(&failed) })
	if err != nil {
		budget.Charge(&failed)
		k.dedup.SetStartupSpent(budget.Spent())
	}
	return members, err
}

// CallMembers makes the members of a group join it again. It gives the names of those that do, and
// whether their PostgreSQL servers answer. It takes as long as the cluster needs to forget members
// that were killed. caller is the name of this relay.
func (k *kafkaClient) CallMembers(ctx context.Context, group, caller string) (serves map[string]bool, err error) {
	defer k.disconnect()
	return k.client.CallMembers(ctx, group, caller)
}

// StayInGroup makes this relay a member of the group until ctx ends. Another member of the same name
// takes its place. The name may have the characters that a topic's name can have. serves says
// whether the PostgreSQL server that the relay streams from answers: Call asks for that. tell
// gets nil when the relay is a member, and else the reason why it is none.
func (k *kafkaClient) StayInGroup(ctx context.Context, group, name string, serves func(context.Context) bool, tell func(error)) {
	defer k.disconnect()
	k.client.StayInGroup(ctx, group, name, serves, tell)
}
