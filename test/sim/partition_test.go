package sim

import "testing"

// TestSequences has the answers that were measured at a real broker.
func TestSequences(t *testing.T) {
	t.Parallel()
	type sent struct {
		epoch  int16
		seq, n int32
	}
	for _, test := range []struct {
		name   string
		before []sent
		now    sent
		repeat bool
		code   int16
	}{
		{name: "a first batch begins anywhere", now: sent{0, 17, 1}},
		{name: "the next one", before: []sent{{0, 0, 3}}, now: sent{0, 3, 1}},
		{name: "a repeat", before: []sent{{0, 0, 3}, {0, 3, 1}}, now: sent{0, 0, 3}, repeat: true},
		{name: "the fifth last", before: []sent{{0, 0, 1}, {0, 1, 1}, {0, 2, 1}, {0, 3, 1}, {0, 4, 1}}, now: sent{0, 0, 1}, repeat: true},
		{name: "the sixth last", before: []sent{{0, 0, 1}, {0, 1, 1}, {0, 2, 1}, {0, 3, 1}, {0, 4, 1}, {0, 5, 1}}, now: sent{0, 0, 1}, code: codeSequence},
		{name: "a gap", before: []sent{{0, 0, 3}}, now: sent{0, 4, 1}, code: codeSequence},
		{name: "a part of a known one", before: []sent{{0, 0, 3}}, now: sent{0, 0, 2}, code: codeSequence},
		{name: "a higher epoch", before: []sent{{0, 0, 3}}, now: sent{1, 0, 1}},
		{name: "a higher epoch in the middle", before: []sent{{0, 0, 3}}, now: sent{1, 3, 1}, code: codeSequence},
		{name: "a lower epoch", before: []sent{{1, 0, 3}}, now: sent{0, 3, 1}, code: codeEpoch},
		{name: "a wrap", before: []sent{{0, 2147483647, 3}}, now: sent{0, 2, 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			p := newPartition("t", 0, 0)
			for _, s := range test.before {
				p.append(&batch{pid: 1, epoch: s.epoch, seq: s.seq, n: s.n})
			}
			repeat, code := p.admit(&batch{pid: 1, epoch: test.now.epoch, seq: test.now.seq, n: test.now.n})
			if (repeat != nil) != test.repeat || code != test.code {
				t.Errorf("repeat=%v code=%d, want %v and %d", repeat != nil, code, test.repeat, test.code)
			}
		})
	}
}

func TestLeaderWithoutTheBatchLosesIt(t *testing.T) {
	t.Parallel()
	p := newPartition("t", 0, 0)
	p.append(&batch{pid: 1, seq: 0, n: 2})
	p.stalled++
	lost := &batch{pid: 1, seq: 2, n: 1}
	p.append(lost)
	if p.hw != 2 || p.end != 3 {
		t.Fatalf("high watermark %d of %d, want 2 of 3", p.hw, p.end)
	}
	p.truncate()
	if p.end != 2 || p.has(lost) {
		t.Errorf("the log ends at %d, want 2", p.end)
	}
	if repeat, code := p.admit(&batch{pid: 1, seq: 2, n: 1}); repeat != nil || code != 0 {
		t.Errorf("the batch that was lost: repeat=%v code=%d, want it as new", repeat != nil, code)
	}
}
