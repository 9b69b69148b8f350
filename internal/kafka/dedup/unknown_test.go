package dedup

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI11RecordsWithoutProducerIDs checks that such records count by their content, and leave no older event last.
func TestI11RecordsWithoutProducerIDs(t *testing.T) {
	t.Parallel()
	for scanned, want := range map[string]string{"a1 a2 a3": "", "a1 b2": "a2 a3", "a1 a3 a2": "a3", "a1 a2 a3 a1": "a2 a3"} {
		var entries []entry
		for i, name := range strings.Fields(scanned) {
			entries = append(entries, entry{Write: Write{Offset: int64(i), ProducerID: unknownProducer}, digest: digest(name)})
		}
		tail := newTail(TailOptions{MaxEvents: 9, Trusted: map[int64]bool{7: true}})
		tail.addEntries(at("t", 0), entries, nil)
		m := NewMatcher(tail.Index, 9, false)
		var sent []string
		for name := range strings.FieldsSeq("a1 a2 a3") {
			if !m.Match(&Candidate{Content: event(name)}) {
				sent = append(sent, name)
			}
		}
		if got := strings.Join(sent, " "); got != want {
			t.Errorf("after %q: sent %q, want %q", scanned, got, want)
		}
	}
}

func TestUnknownProducerProvesNoLoss(t *testing.T) {
	t.Parallel()
	c, r := newCluster(t, 1)
	for _, options := range [][]kgo.Opt{{kgo.DisableIdempotentWrite()}, nil} {
		writer, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.ListenAddrs()...))...)
		must.OK(t, err)
		t.Cleanup(writer.Close)
		must.OK(t, writer.ProduceSync(t.Context(), &kgo.Record{Topic: "a"}).FirstErr())
	}
	const ours = 7
	for write, want := range map[Write]bool{
		{Offset: 0, ProducerID: ours}:            true,
		{Offset: 1, ProducerID: ours}:            false,
		{Offset: 1, ProducerID: unknownProducer}: true,
		{Offset: 2, ProducerID: unknownProducer}: false,
	} {
		present, _, err := r.HasWrite(t.Context(), at("a", 0), -1, write)
		if err != nil || present != want {
			t.Errorf("%+v: got %t and %v, want %t", write, present, err, want)
		}
	}
}
