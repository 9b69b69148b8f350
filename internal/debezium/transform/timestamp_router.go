package transform

import (
	"bytes"
	"strings"
)

// timestampRouter makes the topic of the old one and the record's time.
type timestampRouter struct {
	format      string // with ${topic} and ${timestamp}
	time        *dateFormat
	stamp, next []byte        // the time as text, of the last record and of this one
	known       names[string] // topics at stamp
}

func newTimestampRouter(s *settings) transform {
	return &timestampRouter{
		format: s.textOr("topic.format", "${topic}-${timestamp}"),
		time:   s.dateFormat("timestamp.format", "yyyyMMdd"),
		known:  names[string]{},
	}
}

func (t *timestampRouter) apply(r *Record) (bool, error) {
	if t.next = t.time.append(t.next[:0], r.Millis); !bytes.Equal(t.next, t.stamp) {
		t.stamp, t.next = t.next, t.stamp
		clear(t.known)
	}
	r.Topic = t.known.get(r.Topic, func() string {
		return strings.Replace(strings.Replace(t.format, "${topic}", r.Topic, 1), "${timestamp}", string(t.stamp), 1)
	})
	return true, nil
}
