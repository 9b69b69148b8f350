package checkpoint_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
)

func TestPinnedKeep(t *testing.T) {
	t.Parallel()
	p := newPinned(t)
	for name, again := range map[string]bool{"fields": false, "fields_among_others": true} {
		p.bothSources(name, func(p *pinned) {
			list := []checkpoint.Quarantined{refusedEvent(1, "a"), asRow(refusedEvent(2, "")), backfilled(topicEvent(3, "")), behindEvent(4, "a")}
			list[0].RetryAt, list[0].Commit, list[0].Ordinal = time.Now().Add(time.Hour), 0x1_0000_0100, 1<<32-1
			list[0].Headers = []checkpoint.Header{{Name: "null"}, {Name: "empty", Value: []byte{}}, {Name: "\xff", Value: []byte{0, 0xfe}}}
			list[2].Value, list[2].Committed = []byte{}, time.Time{}
			list[3].Value, list[3].Bytes, list[3].Reference = nil, 77, []byte("sum")
			batch := slices.Clone(list)
			batch[0].Again = again
			p.keep(batch...)
			for i, want := range list {
				p.wantEvent(i+1, want)
			}
			p.wantEntries("e1|f|f|null; e2|t|f|null; e3|t|t|null; e4|t|f|77", "event_id, retry_at is null, committed_at is null, value_bytes")
		})
	}

	p.bothSources("position_from_the_stream", func(p *pinned) {
		timed, untimed := topicEvent(1, "a"), topicEvent(2, "a")
		first, second := backfilled(timed), backfilled(untimed)
		first.Committed, second.Committed, second.Time = pastDay(50), pastDay(51), pastDay(51)
		p.keep(first, second)
		ids := p.ids(1, 2)
		batch := []checkpoint.Quarantined{timed, untimed}
		batch[0].There, batch[1].There = ids[0], ids[1]
		p.keep(batch...)
		untimed.Time = untimed.Committed
		p.wantEvent(1, timed)
		p.wantEvent(2, untimed)
		p.equal(ids, p.ids(1, 2))
	})

	p.bothSources("unplaced", func(p *pinned) {
		row := asRow(refusedEvent(3, ""))
		p.ok(p.store.KeepPart(p.ctx, positionOf(row), 7, []byte("piece")))
		batch := []checkpoint.Quarantined{topicEvent(2, "a"), row}
		batch[0].Unplaced, batch[1].Unplaced = true, true
		p.keep(batch...)
		p.keep(batch...)
		row.Commit, row.Ordinal = 0, 1<<31|(3<<8+103)
		p.wantEvent(3, row)
		p.want([]byte("piece"))(p.store.Parts(p.ctx, positionOf(row)))

		older, placed := topicEvent(1, "a"), topicEvent(2, "a")
		placed.There = p.event(2).ID
		p.keep(older, placed)
		p.wantEntries("e2|0/200; e3|0/0; e1|0/100", "event_id, commit_lsn")
		p.wantMove("e3 e1 e2", func() { p.ok(p.store.Reorder(p.ctx)) })
	})

	p.bothSources("refused_again", func(p *pinned) {
		p.keepNumbered(refusedEvent(1, "a"), behindEvent(2, "a"), refusedEvent(3, "unreleased"))
		p.exec("update walpost.quarantine set is_row = true where slot = $1 and event_id = 'e2'")
		p.release(10, "a")
		var batch []checkpoint.Quarantined
		for i, id := range p.ids(1, 2, 3) {
			q := inTopic("elsewhere", topicEvent(11+i, "b"))
			q.ID, q.RetryAt = id, time.Now().Add(time.Hour)
			batch = append(batch, q)
		}
		p.keep(batch...)
		for i, q := range batch[:2] {
			want := refusedEvent(1+i, "b")
			want.State, want.Reason, want.Refusal, want.Topic, want.Partition, want.RetryAt, want.Attempts = q.State, q.Reason, q.Refusal, q.Topic, q.Partition, q.RetryAt, 2
			if i == 1 { // only a row that has become a record takes these
				want.Value, want.Headers, want.Time = q.Value, q.Headers, q.Time
			}
			p.wantEvent(1+i, want)
		}
		p.wantEvent(3, refusedEvent(3, "unreleased"))
		p.wantRows("{}", "select releasing from walpost.checkpoint where slot = $1")
	})

	large := func(q checkpoint.Quarantined) checkpoint.Quarantined {
		q.Value = append(bytes.Repeat(q.Value, 2<<20/len(q.Value)), "and the end"...)
		return q
	}
	wantValue := func(p *pinned, want, got checkpoint.Quarantined) {
		p.Helper()
		if !bytes.Equal(want.Value, got.Value) || got.Bytes != len(want.Value) {
			p.Errorf("%s has another value: %d bytes, Bytes %d, want %d", got.EventID, len(got.Value), got.Bytes, len(want.Value))
		}
	}
	p.bothSources("large_values", func(p *pinned) {
		list := []checkpoint.Quarantined{large(refusedEvent(1, "a")), refusedEvent(2, "a"), large(refusedEvent(3, "a")), refusedEvent(4, "b"), large(refusedEvent(5, "b"))}
		list[0].Again = true
		p.keep(list[1], list[2], list[3])
		p.keep(list[0])
		p.wantEntries("e4; e1; e2; e3", "event_id")
		released, all := p.release(10, "a")
		p.equal([]any{"e1 e2", false}, []any{eventIDs(released), all}) // the third would exceed ReleaseBytes
		wantValue(p, list[0], released[0])
		wantValue(p, list[1], released[1])
		wantValue(p, list[2], p.event(3))

		p.exec("update walpost.quarantine set is_row = true where slot = $1 and event_id = 'e4'")
		released, _ = p.release(10, "b")
		released[0].Row, released[0].Value = false, list[4].Value
		p.keep(released...)
		wantValue(p, list[4], p.event(4))
		p.wantRows("", "select ordinal from walpost.quarantine_part where slot = $1")
	})

	p.step("no_privilege_on_parts", func(p *pinned) {
		dsn := p.relayRole("quarantine_part")
		p = p.claimAs(dsn, p.slot)
		value, row := large(refusedEvent(1, "a")), asRow(refusedEvent(2, ""))
		row.Unplaced = true
		p.keep(value)
		p.keep(row)
		wantValue(p, value, p.event(1))
		p.equal(2, len(resultOf(p.store.InQuarantine(p.ctx, 0))(p).Open))
		p.equal(int64(len(value.Value)+len(row.Value)), resultOf(p.store.Quarantine(p.ctx))(p).Bytes)
		p.fails(checkpoint.ErrNoStore, p.store.KeepPart(p.ctx, positionOf(row), 0, []byte("piece")))
	})

	p.bothSources("parts", func(p *pinned) {
		row, other := asRow(refusedEvent(1, "")), asRow(refusedEvent(2, ""))
		p.ok(p.store.KeepPart(p.ctx, positionOf(row), 1, []byte("overwritten")))
		p.ok(p.store.KeepPart(p.ctx, positionOf(row), 1, []byte("second")))
		p.ok(p.store.KeepPart(p.ctx, positionOf(row), 0, []byte("first ")))
		p.keep(row, other)
		p.want([]byte("first second"))(checkpoint.ReadParts(p.ctx, p.db, p.slot, positionOf(row)))
		p.want(true)(checkpoint.HasParts(p.ctx, p.db, p.slot, &row))
		p.want(false)(checkpoint.HasParts(p.ctx, p.db, p.slot, &other))
		p.ok(p.store.KeepPart(p.ctx, positionOf(other), 5, []byte("other")))
		p.discard(1) // can be retried, and so keeps its row
		p.ok(p.store.Found(p.ctx, p.ids(2)))
		p.ok(p.store.Forget(p.ctx))
		p.wantRows("0/100|101|0; 0/100|101|1", "select commit_lsn, ordinal, number from walpost.quarantine_part where slot = $1 order by 3")
	})

	p.bothSources("references", func(p *pinned) {
		list := []checkpoint.Quarantined{topicEvent(1, "a"), topicEvent(2, "b")}
		outbox := map[string][]byte{}
		for i := range list {
			list[i].Value = bytes.Repeat(list[i].Value, 20+i)
			outbox[list[i].EventID] = list[i].Value
		}
		p.store.UseOutbox(func(_ context.Context, _ *pgx.Conn, ids []string, each func(string, []byte)) error {
			for _, id := range ids {
				each(id, outbox[id])
			}
			return nil
		}, true, func(err error) { p.Error(err) })
		p.keep(list...)
		sum := sha256.Sum256(list[1].Value)
		p.wantEntries("null|120; null|126", "value, value_bytes")
		p.want(sum[:])(p.store.PayloadSum(p.ctx, p.event(2).ID))

		delete(outbox, "e2")
		released, _ := p.release(10)
		p.equal("e1", eventIDs(released))
		wantValue(p, list[0], released[0])
		p.wantEntries("topic|reason1|f; refused|row_missing|t", "state, reason, refusal ->> 'text' like 'the payload was left%'")

		outbox["e2"] = list[1].Value
		wantValue(p, list[1], *resultOf(p.store.Waiting(p.ctx, p.event(2).ID))(p))
		wantValue(p, list[1], p.event(2))
		p.wantEntries("120|f; null|t", "value_bytes, value_sha256 is null")
	})

	p.bothSources("taken_over", func(p *pinned) {
		p.keep(topicEvent(3, "a"), topicEvent(2, "a"))
		p.claimAs(p.dsn, p.slot)
		older := topicEvent(1, "a")
		p.fails(checkpoint.ErrTakenOver, p.store.Keep(p.ctx, []checkpoint.Quarantined{older}))
		older.Again = true
		p.fails(checkpoint.ErrTakenOver, p.store.Keep(p.ctx, []checkpoint.Quarantined{older}))
		p.fails(checkpoint.ErrTakenOver, p.store.Reorder(p.ctx))
		p.fails(checkpoint.ErrTakenOver, p.store.KeepPart(p.ctx, positionOf(older), 0, []byte("piece")))
		p.wantEntries("e3; e2", "event_id")
	})
}

// wantMove checks the order of the open events after move, and that every earlier event kept its number and its columns.
func (p *pinned) wantMove(want string, move func()) {
	p.Helper()
	p.exec(`update walpost.quarantine set noted_at = record_time - interval '1 year', attempts = partition, retry_at = record_time + interval '1 year',
		resolved_by = 'by ' || event_id, resolved_because = 'because ' || event_id, value_bytes = partition + 100, value_sha256 = sha256(value) where slot = $1`)
	const entries = `select coalesce(number, id), to_jsonb(q) - 'id' - 'number' from walpost.quarantine q where slot = $1`
	before := strings.Split(p.query(entries), "; ")
	move()
	p.equal(want, eventIDs(resultOf(checkpoint.OpenQuarantined(p.ctx, p.db, p.slot, 100))(p)))
	after := strings.Split(p.query(entries), "; ")
	for _, entry := range before {
		if !slices.Contains(after, entry) {
			p.Errorf("changed or lost: %s", entry)
		}
	}
	p.wantRows("", "select coalesce(number, id) from walpost.quarantine group by 1 having count(*) > 1")
}

func TestPinnedMoves(t *testing.T) {
	t.Parallel()
	p := newPinned(t)
	type events = []checkpoint.Quarantined
	stream := func(n int) checkpoint.Quarantined { return topicEvent(n, "a") }
	table := func(n int) checkpoint.Quarantined { return backfilled(stream(n)) }
	again := func(q checkpoint.Quarantined) checkpoint.Quarantined { q.Again = true; return q }
	keyless := func(q checkpoint.Quarantined) checkpoint.Quarantined { q.Key = nil; return q }
	sameCommit := func(n int) checkpoint.Quarantined { q := stream(n); q.Commit = 0x100; return q }
	// there stands for the ID of the event's first entry.
	there := func(q checkpoint.Quarantined) checkpoint.Quarantined { q.There = int64(q.Digest[1]); return q }
	otherKey := topicEvent(9, "b")
	releaseOldest := func(p *pinned) { p.release(1) }

	for _, c := range []struct {
		name         string
		before       events
		prepare      func(*pinned)
		batch        events
		want, repeat string // repeat is the order after the same batch again, if that differs
	}{
		{name: "duplicates", before: events{stream(1)}, batch: events{stream(3), stream(1), stream(2), stream(3)}, want: "e1 e3 e2"},
		{name: "table_among_table", before: events{table(1), table(3), otherKey},
			batch: events{there(table(1)), table(2), there(table(3)), table(4)}, want: "e9 e1 e2 e3 e4"},
		{name: "table_in_another_order", before: events{table(4), table(3), table(2), otherKey},
			batch: events{table(1), there(table(2)), there(table(3)), there(table(4))}, want: "e9 e1 e2 e3 e4"},
		// The repeated batch stores duplicates: the move has replaced the IDs that it names, and its events have no positions.
		{name: "table_among_stream", before: events{stream(1), stream(3), otherKey},
			batch: events{there(table(1)), table(2), there(table(3)), table(4)}, want: "e9 e1 e2 e3 e4", repeat: "e9 e1 e2 e3 e4 e1 e3"},
		{name: "table_duplicates", before: events{table(2), otherKey},
			batch: events{table(1), table(1), there(table(2)), there(table(2)), table(3), table(1)}, want: "e9 e1 e2 e3"},
		{name: "table_discarded", before: events{refusedEvent(1, "a"), table(3)}, prepare: func(p *pinned) { p.discard(1) },
			batch: events{there(table(1)), table(2), there(table(3))}, want: "e2 e3"},
		{name: "table_releasing", before: events{table(2), table(3)}, prepare: releaseOldest,
			batch: events{table(1), there(table(2)), there(table(3))}, want: "e2 e1 e3"},
		{name: "position_taken", before: events{table(1), stream(1)}, batch: events{there(stream(1)), stream(2)}, want: "e1 e1 e2"},
		{name: "again", before: events{stream(1), stream(3), stream(5), stream(6), otherKey, inTopic("other", stream(8))},
			batch: events{again(stream(2)), again(stream(4))}, want: "e1 e9 e8 e2 e3 e4 e5 e6"},
		{name: "again_two_keys", before: events{stream(3), topicEvent(4, "b"), stream(5)},
			batch: events{again(topicEvent(1, "b")), again(stream(2))}, want: "e1 e4 e2 e3 e5", repeat: "e1 e2 e4 e3 e5"},
		{name: "again_duplicates", before: events{stream(2), stream(4)},
			batch: events{again(stream(1)), again(stream(1)), again(stream(2)), again(stream(3)), again(stream(3))}, want: "e1 e2 e3 e4"},
		{name: "again_in_one_commit", before: events{sameCommit(1), sameCommit(3)}, batch: events{again(sameCommit(2))}, want: "e1 e2 e3"},
		{name: "again_without_key", before: events{keyless(stream(2)), topicEvent(3, "")}, batch: events{again(keyless(stream(1)))}, want: "e3 e1 e2"},
		{name: "again_without_topic", before: events{asRow(refusedEvent(2, ""))}, batch: events{again(asRow(refusedEvent(1, "")))}, want: "e2 e1"},
		{name: "again_leaves_table_rows", before: events{table(2), stream(3)}, batch: events{again(stream(1))}, want: "e2 e1 e3"},
		{name: "again_releasing", before: events{stream(2), stream(3)}, prepare: releaseOldest, batch: events{again(stream(1))}, want: "e2 e1 e3"},
		{name: "again_discarded", before: events{refusedEvent(1, "a"), refusedEvent(3, "a"), stream(4)}, prepare: func(p *pinned) { p.discard(1, 3) },
			batch: events{again(stream(1)), again(stream(2))}, want: "e2 e4"},

		// Without a batch, the case calls Reorder.
		{name: "reorder", before: events{stream(1), stream(5), topicEvent(2, "b"), stream(3), table(6), otherKey}, want: "e1 e2 e9 e3 e5 e6"},
		{name: "reorder_lost_position", before: events{stream(8), table(1), stream(2)}, want: "e1 e2 e8"},
		{name: "reorder_two_keys", before: events{stream(4), topicEvent(3, "b"), stream(2), topicEvent(1, "b")}, want: "e2 e1 e4 e3"},
		{name: "reorder_in_one_commit", before: events{sameCommit(3), sameCommit(1), sameCommit(2)}, want: "e1 e2 e3"},
		{name: "reorder_releasing", before: events{stream(3), stream(2), stream(1)}, prepare: releaseOldest, want: "e3 e1 e2"},
		{name: "reorder_nothing", before: events{stream(4), inTopic("other", stream(3)), asRow(refusedEvent(2, "")), asRow(refusedEvent(1, ""))}, want: "e4 e3 e2 e1"},
	} {
		p.step(c.name, func(p *pinned) {
			p.keep(c.before...)
			if c.prepare != nil {
				c.prepare(p)
			}
			for i, q := range c.batch {
				if q.There != 0 {
					c.batch[i].There = p.event(int(q.There)).ID
				}
			}
			move := func() { p.keep(c.batch...) }
			if c.batch == nil {
				move = func() { p.ok(p.store.Reorder(p.ctx)) }
			}
			p.wantMove(c.want, move)
			if c.repeat == "" {
				c.repeat = c.want
			}
			p.wantMove(c.repeat, move)
		})
	}

	p.bothSources("moved_twice", func(p *pinned) {
		p.keep(stream(3))
		p.wantMove("e2 e3", func() { p.keep(again(stream(2))) })
		p.wantMove("e1 e2 e3", func() { p.keep(again(stream(1))) })
	})

	p.bothSources("backfilled_once_more", func(p *pinned) {
		p.keep(table(1), table(2), backfilled(refusedEvent(3, "c")))
		p.replace(3)
		p.publish()
		p.publish("c")
		p.keep(table(1), table(3))
		p.wantEntries("e2|published; e3|published; e1|topic", "event_id, state")
	})
}
