package relay

import (
	"context"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// expectReuse tells the sink and the quarantine in which tables equal content does not prove the same event (I11). It
// queries the catalog only if events will be compared, which they usually are not after a clean shutdown.
func (t *term) expectReuse(ctx context.Context, from origin, entries *checkpoint.InQuarantine) error {
	var reloaded *catalog.Table
	if !from.tables {
		reloaded = t.reloaded.Swap(nil) // the scan is complete, and the checkpoint has its offsets
	}
	hasEntries := entries != nil && (!entries.Empty || len(entries.Decided) > 0)
	if t.opt.Reuse == nil || t.opt.Source.Messages || !from.tables && !hasEntries && !t.kafka.HasCopies() {
		return nil
	}
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	reuse, err := t.opt.Reuse(call)
	if ctx.Err() != nil { // the relay stops or has lost the stream, and the next term asks again
		return context.Cause(ctx)
	}
	if err != nil { // I10
		t.log.Warn("cannot determine whether event ids are unique; events that Kafka has may be duplicated", zap.Error(err))
		reuse = sink.Reuse{0: sink.ReusedIDs} // the tables without an entry count alike
	}
	t.allowOlderCopies(reuse, reloaded)
	reuse = t.kafka.ExpectReuse(reuse)
	t.quarantine.ExpectReuse(reuse)
	return nil
}
