package router

import (
	"time"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/sink"
)

// transformed makes the record as the transforms after the router leave it.
func (p *Plan) transformed(c *decoder.Change, rec *sink.Record, s *kafkaconnect.Schema, v kafkaconnect.Value) (bool, error) {
	w := &p.work
	w.Topic, w.Partition, w.Millis = rec.Topic, transform.NoPartition, rec.Time.UnixMilli()
	if rec.Partition != sink.ByKey {
		w.Partition = rec.Partition
	}
	keySchema, key, err := p.keyOf(c)
	if err != nil {
		return false, err
	}
	w.Key, w.Value = transform.Datum{Schema: keySchema, Value: *key}, transform.Datum{Schema: s, Value: v}
	w.Headers = w.Headers[:0]
	for _, h := range rec.Headers {
		w.Headers = append(w.Headers, transform.Header{Name: h.Name, Made: true, Bytes: h.Value})
	}
	keep, err := p.router.after.Apply(w)
	if err == nil && !keep {
		return false, nil
	}
	if err == nil {
		p.buf, err = p.router.finish(w, rec, p.buf)
	}
	if err != nil {
		return false, p.failed(c, "", err)
	}
	if fault, hint := p.router.fault(rec.Topic); fault != "" {
		return false, p.reject(c, p.fields[p.route].column.Name, fault, hint)
	}
	return true, nil
}

// dropDerived rebuilds the transforms after the expander has dropped its schemas. Their
// caches are keyed by those schemas, so the expander's limit bounds them too.
func (r *Router) dropDerived() (err error) {
	if resets := r.expander.Resets(); resets != r.resets {
		r.resets = resets
		clear(r.schemas.byPointer)
		r.after, err = transform.New(r.opt.After, r.opt.transforms())
	}
	return err
}

// finish serializes a record that the transforms have made.
func (r *Router) finish(w *transform.Record, rec *sink.Record, buf []byte) ([]byte, error) {
	convert := func(c kafkaconnect.Converter, d *transform.Datum) ([]byte, error) {
		start := len(buf)
		out, null, err := c.Convert(buf, d.Schema, d.Value)
		if len(out) > r.maxRecord {
			err = kafkaconnect.ErrTooLarge
		}
		if err != nil || null {
			return nil, err
		}
		buf = out
		return out[start:len(out):len(out)], nil
	}
	rec.Topic, rec.Headers = w.Topic, rec.Headers[:0]
	var err error
	for i := range w.Headers {
		h := &w.Headers[i]
		if !h.Made {
			if h.Bytes, err = convert(r.opt.Header, &h.Datum); err != nil {
				return buf, err
			}
		}
		if h.Bytes != nil || !r.opt.Server {
			rec.Headers = append(rec.Headers, sink.Header{Name: h.Name, Value: h.Bytes})
		}
	}
	r.address(rec.Topic)
	if rec.Key, err = convert(r.opt.Key, &w.Key); err == nil {
		rec.Value, err = convert(r.opt.Value, &w.Value)
	}
	r.number(rec)
	return buf, err
}

// fault is topicFault, kept for names that have none.
func (r *Router) fault(topic string) (text, hint string) {
	if r.valid[topic] {
		return "", ""
	}
	if text, hint = topicFault(topic); text == "" {
		if len(r.valid) >= maxTopics {
			clear(r.valid)
		}
		r.valid[topic] = true
	}
	return text, hint
}

// pass lets a record of the connector's own, such as a heartbeat, through all
// transforms but the router, which leaves it as it is. false: it was dropped.
func (r *Router) pass(w *transform.Record, rec *sink.Record, buf []byte) (kept []byte, keep bool, err error) {
	if keep, err = r.keeps(w); err != nil || !keep {
		return buf, false, err
	}
	rec.Time = time.UnixMilli(w.Millis)
	if kept, err = r.finish(w, rec, buf[:0]); err != nil || cap(kept) > keepBytes {
		kept = buf
	}
	return kept, err == nil, err
}

// keeps applies the transforms, and says whether they leave a record.
func (r *Router) keeps(w *transform.Record) (bool, error) {
	if keep, err := r.front.before.Apply(w); err != nil || !keep {
		return false, err
	}
	return r.after.Apply(w)
}

// chained says that there are transforms beside the router.
func (r *Router) chained() bool { return len(r.opt.Before)+len(r.opt.After) > 0 }
