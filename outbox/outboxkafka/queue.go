package outboxkafka

import (
	"container/list"
	"context"
	"time"

	"github.com/segmentio/kafka-go"
)

// taskOverhead and headerOverhead estimate the memory of a queued record beyond its bytes.
const (
	taskOverhead   = 384
	headerOverhead = 56
)

// roomInterval is how often a full queue checks whether other partitions have freed memory.
const roomInterval = time.Second

// task is an unfinished record.
type task struct {
	queue     *keyQueue
	record    kafka.Message
	key       string // a copy, since a handler may change the record's bytes
	size      int64
	element   *list.Element // in queue.unfinished
	successor *task         // the next record with the same key
	wait      backoff
}

func newTask(q *keyQueue, record kafka.Message) *task {
	size := taskOverhead + 2*len(record.Key) + len(record.Value)
	for _, h := range record.Headers {
		size += headerOverhead + len(h.Key) + len(h.Value)
	}
	return &task{queue: q, record: record, key: string(record.Key), size: int64(size)}
}

// keyQueue is the dispatcher for workers. It chains a partition's records by key, and offers only the first of each chain
// to the pool. Finished records are dropped at once, so memory does not grow with the distance from a blocked one.
// The pool's lock guards it.
type keyQueue struct {
	pool       *workerPool
	assignment *assignment
	changed    chan struct{}

	unfinished list.List        // tasks in offset order; the first is the low-water mark
	lastOfKey  map[string]*task // the end of each chain
	next       int64            // the offset after all that was added
	ready      int              // tasks in the pool's fresh list
	bytes      int64
}

func (p *workerPool) newQueue(a *assignment) *keyQueue {
	return &keyQueue{pool: p, assignment: a, changed: make(chan struct{}, 1), lastOfKey: map[string]*task{}}
}

func (q *keyQueue) dispatch(intake context.Context, records []kafka.Message, next int64) {
	q.pool.mu.Lock()
	defer q.pool.mu.Unlock()
	for _, record := range records {
		if !q.await(intake, q.hasRoom) {
			return
		}
		q.add(newTask(q, record))
	}
	q.next = next
	q.advanceMark()
}

func (q *keyQueue) flush(intake context.Context) {
	q.pool.mu.Lock()
	defer q.pool.mu.Unlock()
	q.await(intake, func() bool { return q.unfinished.Len() == 0 })
}

// hasRoom reports whether memory allows another record, and the workers may need one. Reading
// no further ahead than that lets partitions share the workers evenly.
func (q *keyQueue) hasRoom() bool {
	p := q.pool
	return q.ready < p.runner.opt.Workers && (p.bytes < p.sharedBytes || q.bytes < p.ownBytes)
}

// await releases the lock until the condition holds. It returns false if intake ends first.
func (q *keyQueue) await(intake context.Context, condition func() bool) bool {
	for intake.Err() == nil && !condition() {
		q.pool.mu.Unlock()
		select {
		case <-q.changed:
		case <-time.After(roomInterval):
		case <-intake.Done():
		}
		q.pool.mu.Lock()
	}
	return intake.Err() == nil
}

func (q *keyQueue) notify() {
	select {
	case q.changed <- struct{}{}:
	default:
	}
}

func (q *keyQueue) add(t *task) {
	t.element = q.unfinished.PushBack(t)
	q.next = t.record.Offset + 1
	q.bytes += t.size
	q.pool.bytes += t.size
	if last := q.lastOfKey[t.key]; last != nil {
		last.successor = t
	} else {
		q.pool.offer(t)
	}
	q.lastOfKey[t.key] = t
}

// remove drops a finished task, and offers its successor.
func (q *keyQueue) remove(t *task) {
	q.unfinished.Remove(t.element)
	q.bytes -= t.size
	q.pool.bytes -= t.size
	if t.successor != nil {
		q.pool.offer(t.successor)
	} else {
		delete(q.lastOfKey, t.key)
	}
	q.advanceMark()
	q.notify()
}

// advanceMark reports the offset of the first unfinished record.
func (q *keyQueue) advanceMark() {
	mark := q.next
	if first := q.unfinished.Front(); first != nil {
		mark = first.Value.(*task).record.Offset
	}
	q.assignment.finishBelow(mark)
}
