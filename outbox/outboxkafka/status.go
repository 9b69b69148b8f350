package outboxkafka

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/walpost/walpost/outbox"
)

// Partition is the status of an assigned partition.
type Partition struct {
	Topic     string
	Partition int
	Next      int64     // the first unfinished offset
	End       int64     // the partition's end offset, a few seconds old at most while the broker answers
	Err       error     // why the partition or one of its keys is blocked, or cannot be read; nil if it is healthy
	Since     time.Time // when the errors began
}

var errSlow = errors.New("an event or batch has been processing for more than a minute; see the log for details")

// maxLoggedFailures is how many of a partition's failing events are logged at a time. In an outage every key fails.
const maxLoggedFailures = 10

// begunEvent is an unfinished event that was attempted.
type begunEvent struct {
	since   time.Time
	failure lastError
	logged  bool
}

// Partitions returns the status of this member's partitions. It is no health check, because a member that cannot reach
// Kafka or its database has none: use Progress().Blocked of [Runner.Consumer].
func (r *Runner) Partitions() []Partition {
	r.mu.Lock()
	defer r.mu.Unlock()
	partitions := make([]Partition, len(r.assignments))
	for i, a := range r.assignments {
		partitions[i], _ = a.status()
	}
	slices.SortFunc(partitions, func(a, b Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return partitions
}

// progress implements outbox.ConsumerOptions.Progress.
func (r *Runner) progress() outbox.Progress {
	r.mu.Lock()
	defer r.mu.Unlock()
	total := outbox.Progress{Lost: r.lost.Load(), Blocked: age(r.outside.since), MissingTopics: int(r.missingTopics.Load())}
	total.Blocked = max(total.Blocked, age(r.commits.since))
	for _, a := range r.assignments {
		p, blocked := a.status()
		total.Lag += p.End - p.Next
		total.Blocked = max(total.Blocked, blocked)
	}
	return total
}

func (r *Runner) setAssignments(assignments []*assignment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.assignments = assignments
	r.commits = lastError{}
}

// noteCommit records the result of a commit, and reports whether it is a new error.
func (r *Runner) noteCommit(err error) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.commits.update(err)
}

func (r *Runner) areCommitsFailing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.commits.err != nil
}

// noteOutside starts the blocked time, unless it is already running. A successful join step ends it.
func (r *Runner) noteOutside() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outside.since = cmp.Or(r.outside.since, time.Now())
}

// noteJoinStep records the result of a step towards joining the group, and reports whether it is a new error.
func (r *Runner) noteJoinStep(err error) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.outside.update(err)
}

// status returns the partition's status, and for how long an event or the fetching has been blocked.
func (a *assignment) status() (Partition, time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var oldest time.Time
	var problem lastError
	for _, e := range a.begun {
		if oldest.IsZero() || e.since.Before(oldest) {
			oldest = e.since
		}
		if e.failure.err != nil && (problem.err == nil || e.failure.since.Before(problem.since)) {
			problem = e.failure
		}
	}
	if problem.err == nil {
		problem = a.fetchError
	}
	if problem.err == nil && age(oldest) > time.Minute {
		problem = lastError{errSlow, oldest}
	}
	next := a.place.finished.Next
	p := Partition{Topic: a.topic, Partition: a.partition, Next: next, End: max(a.end, next), Err: problem.err, Since: problem.since}
	return p, max(age(oldest), age(a.fetchError.since))
}

// age returns the time since t, or 0 for the zero time.
func age(t time.Time) time.Duration {
	if t.IsZero() {
		return 0
	}
	return time.Since(t)
}

func (a *assignment) noteEnd(end int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.end = end
}

// noteRead records the result of a request to the partition's leader, and logs a new error.
func (a *assignment) noteRead(ctx context.Context, err error) {
	a.mu.Lock()
	isNew := ctx.Err() == nil && a.fetchError.update(err)
	a.mu.Unlock()
	if isNew {
		a.log.WarnContext(ctx, "cannot read the partition", errorAttrs(err)...)
	}
}

func (a *assignment) beginAttempt(offset int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, ok := a.begun[offset]; !ok {
		a.begun[offset] = begunEvent{since: time.Now()}
	}
}

// endAttempt records the result of an event's attempt, and logs a new error or the end of the errors.
func (a *assignment) endAttempt(intake context.Context, offset int64, err error) {
	subject := "partition"
	if a.runner.opt.Workers > 0 {
		subject = "aggregate"
	}
	switch {
	case err == nil:
		if a.recordSuccess(offset) {
			a.log.InfoContext(intake, subject+" resumed", "next", offset+1)
		}
	case intake.Err() != nil:
		a.log.InfoContext(intake, "event left for the partition's next owner", "offset", offset, "err", err)
	case a.recordFailure(offset, err):
		a.log.ErrorContext(intake, subject+" is blocked", append(errorAttrs(err), "offset", offset)...)
	}
}

// recordSuccess forgets an event, and reports whether a failure of it was logged.
func (a *assignment) recordSuccess(offset int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	logged := a.begun[offset].logged
	if logged {
		a.logged--
	}
	delete(a.begun, offset)
	return logged
}

// recordFailure stores an event's error, and reports whether it is to be logged.
func (a *assignment) recordFailure(offset int64, err error) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.begun[offset]
	e.since = cmp.Or(e.since, time.Now())
	isNew := e.failure.update(err)
	if !e.logged && a.logged < maxLoggedFailures {
		a.logged++
		e.logged = true
		isNew = true
	}
	a.begun[offset] = e
	return e.logged && isNew
}
