package relay

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
)

// TestWhichTopicsWait checks what the gap book and the options say together.
func TestWhichTopicsWait(t *testing.T) {
	t.Parallel()
	lost := func(result checkpoint.Backfill) checkpoint.Gap {
		return checkpoint.Gap{Reason: checkpoint.KafkaLost, Backfill: result, Lost: map[checkpoint.Partition]int64{{Topic: "t", Number: 1}: 0}}
	}
	onlyT := sink.Waiting{Topics: map[string]bool{"t": true}}
	for name, c := range map[string]struct {
		gap    checkpoint.Gap
		change func(*Options)
		want   sink.Waiting
	}{
		"lost records":       {gap: lost(checkpoint.Backfill{}), want: onlyT},
		"another cluster":    {gap: checkpoint.Gap{Reason: checkpoint.AnotherKafka}, want: sink.Waiting{All: true}},
		"a backfill failed":  {gap: lost(checkpoint.Backfill{Outcome: checkpoint.Failed}), want: onlyT},
		"a backfill doubts":  {gap: lost(checkpoint.Backfill{Outcome: checkpoint.Doubtful, Published: true})},
		"a gap of the slot":  {gap: checkpoint.Gap{Reason: checkpoint.SlotMoved}},
		"continue":           {gap: lost(checkpoint.Backfill{}), change: func(o *Options) { o.WaitOnLoss = false }},
		"without backfill":   {gap: lost(checkpoint.Backfill{}), change: func(o *Options) { o.Backfill = nil }},
		"without quarantine": {gap: lost(checkpoint.Backfill{}), change: func(o *Options) { o.Quarantine.Off = true }},
	} {
		b := withLeft(t, &left{loaded: leftAt(100), claimed: leftAt(100)})
		o := &b.relay.opt
		o.WaitOnLoss, o.Backfill, o.Quarantine.Store = true, source(nil), struct{ quarantine.Store }{}
		if c.change != nil {
			c.change(o)
		}
		b.relay.NoteGap(c.gap)
		if diff := cmp.Diff(c.want, b.relay.waitingTopics(), cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}
