package outboxkafka

import (
	"context"

	"github.com/segmentio/kafka-go"
)

// serialDispatcher processes a partition's records in order, on the caller's goroutine.
type serialDispatcher struct {
	*assignment
	handlers context.Context
}

func (d serialDispatcher) dispatch(intake context.Context, records []kafka.Message, next int64) {
	wait := newBackoff()
	for len(records) > 0 {
		if intake.Err() != nil {
			return
		}
		d.beginAttempt(records[0].Offset)
		finished, err := d.processRecords(d.handlers, records)
		if finished > 0 {
			d.finishBelow(records[finished-1].Offset + 1)
			d.endAttempt(intake, records[0].Offset, nil)
			records = records[finished:]
			wait = newBackoff()
		}
		if err != nil {
			d.endAttempt(intake, records[0].Offset, err)
			sleep(intake, wait.next())
		}
	}
	d.finishBelow(next)
}

func (serialDispatcher) flush(context.Context) {}
