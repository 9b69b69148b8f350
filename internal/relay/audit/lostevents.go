package audit

import (
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// lostEvents collects events, in the order of each partition.
type lostEvents struct {
	list             []checkpoint.KafkaOnly
	more             map[sink.Partition]*checkpoint.KafkaOnly // events beyond the limit: their numbers, without their names
	total, uncertain int64
}

func newLostEvents() *lostEvents {
	return &lostEvents{more: make(map[sink.Partition]*checkpoint.KafkaOnly)}
}

func (l *lostEvents) add(u *dedup.OwnEvent, id string, uncertain bool) {
	l.total++
	if uncertain {
		l.uncertain++
	}
	if more := l.more[u.At]; more != nil {
		more.Events++
		return
	}
	e := checkpoint.KafkaOnly{Topic: u.At.Topic, Partition: u.At.Number, Offset: u.Offset, Events: 1, Time: u.Time, Uncertain: uncertain}
	if len(l.list) >= maxNamed {
		l.more[u.At] = &e
		return
	}
	e.Key, e.EventID = readable(u.Key), readable([]byte(id))
	for _, h := range u.Headers {
		if h.Name == "aggregate_version" {
			e.Version, _ = strconv.ParseInt(string(h.Value), 10, 64)
		}
	}
	l.list = append(l.list, e)
}

func (l *lostEvents) warn(log *zap.Logger) {
	if l.total > 0 {
		log.Warn(checkpoint.KafkaOnlySummary{Events: l.total, Uncertain: l.uncertain}.String(), zap.Stringer("hint", health.KafkaOnlyHint))
	}
}

func (l *lostEvents) all() []checkpoint.KafkaOnly {
	list := l.list
	for _, more := range l.more {
		list = append(list, *more)
	}
	return list
}

// readable is text that a table can hold.
func readable(b []byte) string {
	return strings.ToValidUTF8(strings.ReplaceAll(string(b), "\x00", ""), "\uFFFD")
}
