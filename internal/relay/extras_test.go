package relay

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/sink"
)

// marks is a Translator that makes a record where a transaction begins and where it ends,
// and two of every row that is deleted.
type marks struct{}

func (marks) HasExtras() bool { return true }

func (marks) Extra(_ context.Context, c *decoder.Change, number int, rec *sink.Record) (bool, error) {
	records := map[decoder.Kind]int{decoder.KindBegin: 1, decoder.KindCommit: 1, decoder.KindDelete: 2}[c.Kind]
	*rec = sink.Record{Topic: "beside", Partition: sink.ByKey, Value: fmt.Appendf(nil, "%s %d", c.Kind, number)}
	return number < records, nil
}

// TestBeside: records that are made beside events keep their place among them, come once
// when the connection breaks between them, and nothing is confirmed before the last one is
// acknowledged.
func TestBeside(t *testing.T) {
	t.Parallel()
	want := []string{"begin 0", "one", "delete 0", "delete 1", "two", "commit 0"}
	for broken := range len(want) {
		t.Run(fmt.Sprint(broken), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := setup(t)
				b.relay.current().pump.extras = marks{}
				b.start()
				const commit, end = 500, 508
				messages := [][]byte{
					beginMessage(commit), relationMessage(), insertMessage(row{"1", "a", "one"}), deletion(relationOID),
					insertMessage(row{"2", "a", "two"}), commitMessage(commit, end),
				}
				received := []int{1, 3, 4, 4, 5, 6}[broken]
				add := func(messages [][]byte) {
					b.mu.Lock()
					for _, data := range messages {
						b.add(end, data)
					}
					b.lsn = end
					b.notify()
					b.mu.Unlock()
				}
				add(messages[:received])
				b.awaitRecords(max(broken, 1))
				b.cut()
				b.await("second session", func() bool { return b.sessions() == 2 })
				add(messages[received:])
				b.awaitRecords(len(want))
				for i := range len(want) - 1 {
					b.kafka.ack(i)
				}
				if got := b.confirmed(); got >= end {
					t.Errorf("confirmed %v before the end of the transaction is acknowledged", got)
				}
				b.kafka.ack(len(want) - 1)
				b.awaitConfirmed(end)
				if got := b.kafka.values(); !slices.Equal(got, want) {
					t.Errorf("submitted %q, want %q", got, want)
				}
			})
		})
	}
}

func TestPlacesTellRecordsApart(t *testing.T) {
	t.Parallel()
	begin, end := &decoder.Change{Kind: decoder.KindBegin}, &decoder.Change{Kind: decoder.KindCommit}
	first, second := &decoder.Change{Kind: decoder.KindInsert, Ordinal: 1}, &decoder.Change{Kind: decoder.KindInsert, Ordinal: 2}
	places := []place{extraAt(begin, 0), extraAt(first, 0), extraAt(first, 1), extraAt(first, 2), eventAt(1), extraAt(second, 0), eventAt(2), extraAt(end, 0)}
	if !slices.IsSorted(places) || places[0] == 0 {
		t.Errorf("places %d are out of order", places)
	}
	numbers := map[uint32]bool{}
	for _, p := range places {
		numbers[p.ordinal()] = true
	}
	if len(numbers) != len(places) || eventAt(7).ordinal() != 7 {
		t.Errorf("%d numbers for %d places", len(numbers), len(places))
	}
}
