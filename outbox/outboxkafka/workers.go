package outboxkafka

import (
	"cmp"
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
)

// After outageFailures failures in a row, a worker pauses after each further one. Otherwise an outage
// would keep all workers spinning through the queued keys.
const (
	outageFailures = 100
	outagePause    = 20 * time.Millisecond
)

// workerPool runs the tasks of all partitions of a generation.
type workerPool struct {
	runner *Runner
	// sharedBytes bounds the tasks of all queues. Beyond it, each queue may still hold ownBytes,
	// so a blocked key cannot stop other partitions.
	sharedBytes, ownBytes int64

	mu         sync.Mutex // also guards the queues
	hasWork    sync.Cond
	fresh      list.List // tasks that are ready for their first attempt
	due        list.List // tasks that are ready for a further attempt
	dueIsNext  bool      // the two lists take turns, so neither starves the other
	bytes      int64
	failureRun int
}

// startWorkerPool starts Options.Workers goroutines, which take tasks until intake ends.
func startWorkerPool(intake, handlers context.Context, r *Runner, partitions int, running *sync.WaitGroup) *workerPool {
	p := &workerPool{runner: r, ownBytes: r.opt.fetchBytes(partitions)}
	p.sharedBytes = r.opt.MaxBytes - 3*p.ownBytes*int64(partitions) // each partition also holds two fetches
	p.hasWork.L = &p.mu
	context.AfterFunc(intake, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.hasWork.Broadcast()
	})
	for range r.opt.Workers {
		running.Go(func() { p.work(intake, handlers) })
	}
	return p
}

func (p *workerPool) work(intake, handlers context.Context) {
	for t := p.take(intake); t != nil; t = p.take(intake) {
		a := t.queue.assignment
		a.beginAttempt(t.record.Offset)
		_, err := a.processRecords(handlers, []kafka.Message{t.record})
		a.endAttempt(intake, t.record.Offset, err)
		if err == nil {
			p.finish(t)
		} else if p.scheduleRetry(t) > outageFailures {
			sleep(intake, outagePause)
		}
	}
}

// take waits for a task that is ready. It returns nil when intake has ended.
func (p *workerPool) take(intake context.Context) *task {
	p.mu.Lock()
	defer p.mu.Unlock()
	for intake.Err() == nil && p.fresh.Len()+p.due.Len() == 0 {
		p.hasWork.Wait()
	}
	if intake.Err() != nil {
		return nil
	}
	p.dueIsNext = !p.dueIsNext
	if p.fresh.Len() == 0 || p.dueIsNext && p.due.Len() > 0 {
		return p.due.Remove(p.due.Front()).(*task)
	}
	t := p.fresh.Remove(p.fresh.Front()).(*task)
	t.queue.ready--
	t.queue.notify()
	return t
}

// offer makes the first task of a key ready. The caller holds the lock.
func (p *workerPool) offer(t *task) {
	t.queue.ready++
	p.fresh.PushBack(t)
	p.hasWork.Signal()
}

func (p *workerPool) finish(t *task) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failureRun = 0
	t.queue.remove(t)
}

// scheduleRetry makes a failed task ready after its backoff, during which it occupies no worker.
// It returns the number of failures since the pool's last success.
func (p *workerPool) scheduleRetry(t *task) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t.wait == (backoff{}) {
		o := &p.runner.opt.Consumer
		t.wait.bound = cmp.Or(o.BackoffMin, 100*time.Millisecond)
		t.wait.limit = max(t.wait.bound, cmp.Or(o.BackoffMax, 10*time.Second))
	}
	time.AfterFunc(t.wait.next(), func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.due.PushBack(t)
		p.hasWork.Signal()
	})
	p.failureRun++
	return p.failureRun
}
