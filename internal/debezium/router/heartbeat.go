package router

import (
	"errors"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/sink"
)

// heartbeat makes the records of Debezium's HeartbeatImpl.
type heartbeat struct {
	topic      string
	server     bool
	key, value *kafkaconnect.Schema
	name       []kafkaconnect.Value
	stamp      []kafkaconnect.Value
	buf        []byte
	router     *Router
	dropped    bool // by one of them
}

// errNoHeartbeat is the answer of a Router without a topic for heartbeats.
var errNoHeartbeat = errors.New("router: no heartbeat topic is set")

func (r *Router) newHeartbeat() (*heartbeat, error) {
	o := &r.opt
	h := &heartbeat{
		topic: o.HeartbeatTopic, server: o.Server,
		key:   structure("io.debezium.connector.common.ServerNameKey", false, field1("serverName", kafkaconnect.String, false)),
		value: structure("io.debezium.connector.common.Heartbeat", false, field1("ts_ms", kafkaconnect.Int64, false)),
		name:  []kafkaconnect.Value{{Valid: true, Bytes: []byte(o.TopicPrefix)}},
		stamp: []kafkaconnect.Value{{Valid: true}},
		buf:   []byte{}, router: r,
	}
	if o.Early {
		h.key.Version, h.value.Version = nil, nil
	}
	if fault, hint := topicFault(o.HeartbeatTopic); fault != "" {
		return nil, problem.New("topic.heartbeat.prefix: "+fault, hint)
	}
	if r.registered != nil {
		// A trial would register the schemas, and need the registry.
		keep, err := r.keeps(h.unconverted(o.Now()))
		h.dropped = !keep
		return h, err
	}
	var rec sink.Record
	if err := h.record(o.Now(), &rec); err != nil {
		return nil, problem.New("heartbeat.interval.ms: the converters cannot serialize heartbeats: "+err.Error(),
			"set heartbeat.interval.ms to 0 (walpost does not need heartbeats), or set delegate.converter.type for BinaryDataConverter")
	}
	return h, nil
}

// Heartbeats says whether there are any: a transform may drop them.
func (r *Router) Heartbeats() bool { return r.heartbeat != nil && !r.heartbeat.dropped }

// Heartbeat makes the record that Debezium sends every heartbeat.interval.ms. What
// rec points to is valid until the next call.
func (r *Router) Heartbeat(now time.Time, rec *sink.Record) error {
	if r.heartbeat == nil {
		return errNoHeartbeat
	}
	err := r.heartbeat.record(now, rec)
	if passing(err) {
		return &event.Reject{Table: "(heartbeat)", Err: problem.New(err.Error(), problem.HintOr(err, "")), Passing: true}
	}
	return err
}

func (h *heartbeat) record(now time.Time, rec *sink.Record) error {
	*rec = sink.Record{Topic: h.topic, Headers: rec.Headers[:0], Tag: rec.Tag}
	if h.server {
		rec.Partition = sink.ByKey
	}
	buf, made, err := h.router.pass(h.unconverted(now), rec, h.buf)
	h.buf, h.dropped = buf, err == nil && !made
	return err
}

// unconverted is the heartbeat as the transforms see it.
func (h *heartbeat) unconverted(now time.Time) *transform.Record {
	h.stamp[0].Int = now.UnixMilli()
	w := &transform.Record{
		Topic: h.topic, Partition: transform.NoPartition, Millis: now.UnixMilli(),
		Key:   transform.Datum{Schema: h.key, Value: kafkaconnect.Value{Valid: true, List: h.name}},
		Value: transform.Datum{Schema: h.value, Value: kafkaconnect.Value{Valid: true, List: h.stamp}},
	}
	if !h.server {
		w.Partition = 0
	}
	return w
}

// whole converts into a buffer of its own.
func whole(c kafkaconnect.Converter, buf []byte, s *kafkaconnect.Schema, v kafkaconnect.Value) (out, kept []byte, err error) {
	out, null, err := c.Convert(buf[:0], s, v)
	switch {
	case err != nil:
		return nil, buf, err
	case null:
		return nil, buf, nil
	case cap(out) > keepBytes:
		return out, buf, nil
	}
	return out, out, nil
}

// structure is one of Debezium's schemas, which all have version 1.
func structure(name string, optional bool, fields ...kafkaconnect.Field) *kafkaconnect.Schema {
	version := int32(1)
	return &kafkaconnect.Schema{Type: kafkaconnect.Struct, Optional: optional, Name: name, Version: &version, Fields: fields}
}

func field1(name string, t kafkaconnect.Type, optional bool) kafkaconnect.Field {
	return kafkaconnect.Field{Name: name, Schema: &kafkaconnect.Schema{Type: t, Optional: optional}}
}
