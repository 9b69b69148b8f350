package relay

import (
	"context"

	"go.uber.org/zap"

	"github.com/walpost/walpost/sink"
)

// expectReuse tells the sink in which tables equal content does not prove the same event (I11). It queries the catalog
// only if the deduplication scan has found events, which it does not after a clean shutdown.
func (t *term) expectReuse(ctx context.Context, from origin) error {
	if t.opt.UniqueIDs == nil || t.opt.Source.Messages || !t.kafka.HasCopies() {
		return nil
	}
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	unique, err := t.opt.UniqueIDs(call)
	if ctx.Err() != nil { // the relay stops or has lost the stream, and the next term asks again
		return context.Cause(ctx)
	}
	if err != nil { // I10
		t.log.Warn("cannot determine whether event ids are unique; events that Kafka has may be duplicated", zap.Error(err))
		unique = map[uint32]bool{0: false} // the tables without an entry count alike
	}
	t.kafka.ExpectReuse(sink.Reuse{
		Unique: unique, Polled: t.opt.Source.Polls, Began: from.scan.Began,
		ReadUpTo: uint64(max(t.inherited.overlapEnd, t.inherited.backfilledTo)),
	})
	return nil
}
