package sim

import "github.com/twmb/franz-go/pkg/kmsg"

// producers is the coordinator of transactional ids. Taking an id raises its
// epoch here, and nowhere else: a partition learns of it by the next write
// of the new owner, as at a real broker.
type producers struct {
	next int64
	ids  map[string]*owner
}

type owner struct {
	pid         int64
	epoch, last int16 // last: the epoch before, for a caller that repeats itself
}

// initProducer is InitProducerId. The caller holds the cluster's mutex.
func (c *cluster) initProducer(req *kmsg.InitProducerIDRequest, resp *kmsg.InitProducerIDResponse) {
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	if req.TransactionalID == nil || *req.TransactionalID == "" {
		resp.ProducerID, resp.ProducerEpoch = c.producers.next, 0
		c.producers.next++
		return
	}
	id := *req.TransactionalID
	if c.denied.transactionalID {
		resp.ErrorCode = codeTxnDenied
		return
	}
	o := c.producers.ids[id]
	if o == nil {
		o = &owner{pid: c.producers.next, epoch: -1, last: -1}
		c.producers.next++
		c.producers.ids[id] = o
	}
	switch {
	case req.ProducerID >= 0 && req.ProducerID != o.pid:
		resp.ErrorCode = codeProducerFenced
		return
	case req.ProducerID >= 0 && req.ProducerEpoch != o.epoch && req.ProducerEpoch != o.last:
		resp.ErrorCode = codeProducerFenced
		return
	case req.ProducerID >= 0 && req.ProducerEpoch == o.last && req.ProducerEpoch != o.epoch:
		// A repeat: its first answer was lost.
	case req.ProducerID >= 0:
		o.last = o.epoch
		o.epoch++
	default:
		o.last = -1
		o.epoch++
	}
	resp.ProducerID, resp.ProducerEpoch = o.pid, o.epoch
}

// endTxn is EndTxn, with which a relay checks its epoch. There is never a transaction to end.
func (c *cluster) endTxn(req *kmsg.EndTxnRequest, resp *kmsg.EndTxnResponse) {
	switch o := c.producers.ids[req.TransactionalID]; {
	case c.denied.transactionalID:
		resp.ErrorCode = codeTxnDenied
	case o == nil || o.pid != req.ProducerID || o.epoch != req.ProducerEpoch:
		resp.ErrorCode = codeProducerFenced
	}
}
