package outboxkafka

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/segmentio/kafka-go/protocol/findcoordinator"
)

// recommitInterval is how often an idle member repeats its commit. A coordinator that is cut off from the controller
// still answers heartbeats and metadata requests, and only a commit fails, because no replica copies it.
const recommitInterval = 5 * time.Second

var errCoordinatorMoved = errors.New("commits fail, and another broker coordinates the group")

// connect creates a client for the group's current coordinator.
func (m *membership) connect(ctx context.Context) (err error) {
	address := m.nextAddress
	m.nextAddress = ""
	if address == "" {
		address, err = m.runner.findCoordinator(ctx)
		if err != nil {
			return err
		}
	}
	m.disconnect()
	m.coordinator, m.disconnect = m.runner.newClientAt([]string{address}, m.topics, requestTimeout)
	return nil
}

// findCoordinator returns the coordinator's address, according to a random listed broker.
func (r *Runner) findCoordinator(ctx context.Context) (string, error) {
	client, closeClient := r.newClient()
	defer closeClient()
	found, err := send[*findcoordinator.Response](ctx, client, lookupTimeout, &findcoordinator.Request{Key: r.opt.Group})
	if err != nil {
		return "", err
	}
	return net.JoinHostPort(found.Host, strconv.Itoa(int(found.Port))), errorOfCode(found.ErrorCode)
}

// checkCoordinator recommits after recommitInterval without a commit. It leaves out
// the partitions that are not open, whose offsets must not get the runner's mark yet.
func (m *membership) checkCoordinator(ctx context.Context, assignments []*assignment) {
	if time.Since(m.lastCommit) < recommitInterval {
		return
	}
	m.lastCommit = time.Now()
	opened := slices.DeleteFunc(slices.Clone(assignments), func(a *assignment) bool { return !a.bookmarks().opened })
	err := m.recommit(ctx, opened...)
	if ctx.Err() == nil && m.runner.noteCommit(err) {
		m.runner.log.WarnContext(ctx, "cannot commit offsets", "err", err)
	}
}

// watchCoordinator waits until ctx ends, or commits fail and a broker names another coordinator, and returns the reason.
// Failed commits alone do not end a generation, because they also follow the death of any replica.
func (m *membership) watchCoordinator(ctx context.Context) error {
	for sleep(ctx, time.Second) {
		if !m.runner.areCommitsFailing() {
			continue
		}
		address, err := m.runner.findCoordinator(ctx)
		if err == nil && address != m.coordinator.Addr.String() {
			m.nextAddress = address
			return errCoordinatorMoved
		}
	}
	return ctx.Err()
}
