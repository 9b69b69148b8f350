package relay

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// long appends a transaction with a row that is handed over piece by piece.
func (s *server) long(r row) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lsn += 30
	end := s.lsn
	s.add(end, beginMessage(end-8))
	s.add(end, relationMessage())
	data := insertMessage(r)
	s.log = append(s.log, slot.Message{
		WALStart: end, ServerWALEnd: end, ServerTime: time.Now(), Data: data[:100], Rest: bytes.NewReader(data[100:]), Size: int64(len(data)),
	})
	s.ends = append(s.ends, end)
	s.add(end, commitMessage(end-8, end))
	s.notify()
}

// TestRowTooLargeHoldsWithoutQuarantine: it is named, and nothing after it is confirmed.
func TestRowTooLargeHoldsWithoutQuarantine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.kafka.auto = true
		b.start()
		_, end := b.commit(row{"1", "a", "one"})
		b.long(row{"2", "a", strings.Repeat("x", 1<<20)})
		b.commit(row{"3", "b", "three"})
		b.awaitConfirmed(end)
		b.await("poison", func() bool { return b.relay.Snapshot().Poison != nil })
		if p := b.relay.Snapshot().Poison; p.EventID != "2" || !strings.Contains(p.Reason, "relay.max_event_bytes") {
			t.Errorf("poison %+v", p)
		}
		if got := b.kafka.values(); !slices.Equal(got, []string{"one"}) || b.confirmed() != end {
			t.Errorf("submitted %q, confirmed %v, want the first event and %v", got, b.confirmed(), end)
		}
		b.stop(nil)
		if err := b.result(); err != nil {
			t.Errorf("stop: %v", err)
		}
	})
}

// partStore keeps parts, and fails as told.
type partStore struct {
	tenRefused
	parts map[int][]byte
	err   error
}

func (s *partStore) KeepPart(_ context.Context, _ checkpoint.Position, number int, data []byte) error {
	if s.err == nil {
		s.parts[number] = bytes.Clone(data)
	}
	return s.err
}

func (s *partStore) Quarantine(context.Context) (*checkpoint.QuarantineSummary, error) {
	return &checkpoint.QuarantineSummary{Bytes: 1 << 20}, nil
}

// TestRowTooLargeIsKept as it came, before its event is.
func TestRowTooLargeIsKept(t *testing.T) {
	t.Parallel()
	data := insertMessage(row{"2", "a", strings.Repeat("0123456789", 300_000)})
	broken := errors.New("broken")
	for name, test := range map[string]struct {
		most      int64
		before    int64 // bytes of rows that were kept, which take less there
		store     error
		kept      bool
		wantError error
	}{
		"kept":      {most: 10 << 20, kept: true},
		"no room":   {most: 1 << 20},
		"zeros":     {most: 10 << 20, before: 9 << 20, kept: true},
		"no table":  {most: 10 << 20, store: checkpoint.ErrNoStore},
		"a failure": {most: 10 << 20, store: broken, wantError: broken},
	} {
		b := setup(t)
		store := &partStore{parts: map[int][]byte{}, err: test.store}
		b.beginQuarantine(quarantine.Options{Store: store, MaxBytes: test.most}, nothingDelivered{})
		if test.before > 0 {
			must.OK(t, b.relay.current().quarantine.KeepPart(t.Context(), checkpoint.Position{}, 0, make([]byte, test.before)))
			clear(store.parts)
		}
		p := b.relay.current().pump
		p.beginSession(slot.History{}, &catalog.Published{}, false)
		for _, before := range [][]byte{beginMessage(500), relationMessage()} {
			if _, err := p.decode(t.Context(), &slot.Message{WALStart: 500, Data: before}); err != nil {
				t.Fatal(err)
			}
		}
		c, err := p.decode(t.Context(), &slot.Message{WALStart: 500, Data: data[:100], Rest: bytes.NewReader(data[100:]), Size: int64(len(data))})
		if !errors.Is(err, test.wantError) {
			t.Errorf("%s: error %v, want %v", name, err, test.wantError)
		}
		if test.wantError != nil {
			continue
		}
		if p.large.stored != test.kept || c.Long != int64(len(data)) {
			t.Errorf("%s: kept %v, want %v; %d bytes", name, p.large.stored, test.kept, c.Long)
		}
		if !test.kept {
			waiting, stop := context.WithCancel(t.Context())
			stop() // else it holds
			_ = p.handleRow(waiting, waiting, c)
			if poison := b.relay.Snapshot().Poison; poison == nil || poison.EventID != "2" || !strings.Contains(b.relay.Snapshot().Hint.String(), "free space") {
				t.Errorf("%s: poison %+v, hint %q", name, poison, b.relay.Snapshot().Hint)
			}
			continue
		}
		var all []byte
		for i := range len(store.parts) {
			all = append(all, store.parts[i]...)
		}
		if !bytes.Equal(all, data) {
			t.Errorf("%s: %d parts with %d bytes are not the row of %d", name, len(store.parts), len(all), len(data))
		}
		text, ok := rowchange.EncodeRow(c)
		if !ok || len(text) > 10_000 {
			t.Fatalf("%s: the row in quarantine: %v, %d bytes", name, ok, len(text))
		}
		again, err := rowchange.ChangeOf(text)
		if err != nil || again.Long != c.Long || again.Ordinal != 1 || again.Transaction.CommitLSN != 500 {
			t.Fatalf("%s: out of quarantine: %+v, %v", name, again, err)
		}
		if err := decoder.Complete(again, all); err != nil || string(again.New[4].Data) != strings.Repeat("0123456789", 300_000) {
			t.Errorf("%s: the row is not complete: %v", name, err)
		}
	}
}
