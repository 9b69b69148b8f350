package checkpoint_test

import (
	"crypto/sha256"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
)

// retryInMinutes is the time until an entry's retry.
const retryInMinutes = "round(extract(epoch from retry_at - now()) / 60)"

func TestPinnedRelease(t *testing.T) {
	t.Parallel()
	p := newPinned(t)
	p.bothSources("start", func(p *pinned) {
		long := strings.Repeat("k", 65)
		longSum := sha256.Sum256([]byte(long))
		message := refusedEvent(4, long)
		message.Table, message.Partition, message.Committed = "", -2, time.Time{}
		p.keepNumbered(refusedEvent(1, "a"), inTopic("stuck", topicEvent(2, "b")), asRow(refusedEvent(3, "")), message,
			backfilled(refusedEvent(5, "c")), refusedEvent(6, "d"), refusedEvent(7, "e"), asRow(refusedEvent(8, "")))
		p.discard(5, 8)
		p.replace(6)
		p.publish("d")
		p.release(1, "e")
		e := map[int]checkpoint.Quarantined{}
		for n := 1; n <= 8; n++ {
			e[n] = p.event(n)
		}
		decisions := checkpoint.InQuarantine{
			Decided:        map[[16]byte]int64{e[5].Digest: 0, e[6].Digest: e[6].ID, e[8].Digest: 0},
			FromTable:      map[[16]byte]bool{e[5].Digest: true},
			NamedFromTable: map[checkpoint.KeyName]bool{checkpoint.NameOf(e[5].Table, []byte(e[5].EventID)): true},
			Discarded:      map[checkpoint.EventName]int64{{Table: "public.outbox", ID: "e5"}: e[5].ID},
			Named:          map[checkpoint.KeyName]int64{checkpoint.NameOf("public.outbox", []byte("e6")): e[6].ID, checkpoint.NameOf("public.outbox", []byte("e8")): e[8].ID},
		}
		p.want(&decisions)(checkpoint.DecisionReader{Conn: p.db, Slot: p.slot}.Read(p.ctx))

		want := decisions
		want.Known, want.Committed = map[checkpoint.Position]struct{}{}, map[checkpoint.Position][]time.Time{}
		for _, n := range []int{4, 6, 7, 8} {
			want.Known[positionOf(e[n])], want.Committed[positionOf(e[n])] = struct{}{}, []time.Time{e[n].Committed}
		}
		want.Open = []checkpoint.Unpublished{
			{ID: e[1].ID, Digest: e[1].Digest, Key: checkpoint.NameOf("orders", []byte("a")), At: positionOf(e[1])},
			{ID: e[2].ID, Digest: e[2].Digest, Key: checkpoint.NameOf("stuck", []byte("b")), At: positionOf(e[2])},
			{ID: e[3].ID, Digest: e[3].Digest, Key: checkpoint.NameOf("", nil), At: positionOf(e[3]), Remade: true},
			{ID: e[4].ID, Digest: e[4].Digest, Key: checkpoint.NameOf("", nil), At: positionOf(e[4]), NoTable: true},
		}
		want.Releasing = []checkpoint.Quarantined{e[7]}
		got := resultOf(p.store.InQuarantine(p.ctx, 0x400))(p)
		keys := []checkpoint.Group{{Topic: "orders", Key: []byte("a")}, {Topic: "orders", Key: []byte("e")}, {Topic: "orders", Key: longSum[:]}}
		stuck := checkpoint.Group{Topic: "stuck", All: true}
		p.equal(append(keys, stuck), got.Groups, inAnyOrder)
		got.Groups = nil
		p.equal(&want, got)
		p.want(keys, inAnyOrder)(p.store.HeldKeys(p.ctx, "orders"))

		withheld := resultOf(checkpoint.ReadWithheld(p.ctx, p.db, p.slot))(p)
		keys[2].Key = []byte(long)
		p.equal(append(keys, stuck), withheld.Groups, inAnyOrder)
		name := func(id string) checkpoint.EventName { return checkpoint.EventName{Table: "public.outbox", ID: id} }
		p.equal(map[checkpoint.EventName]string{name("e3"): "refused", name("e5"): "discarded", name("e6"): "published", name("e8"): "discarded"}, withheld.Events)

		p.want(new(e[1]))(p.store.Waiting(p.ctx, e[1].ID))
		p.want((*checkpoint.Quarantined)(nil))(p.store.Waiting(p.ctx, e[5].ID))
		p.want(new(e[6]))(p.store.Changed(p.ctx, e[6].ID))
		p.want(new(e[8]))(p.store.Changed(p.ctx, e[8].ID))
		p.want((*checkpoint.Quarantined)(nil))(p.store.Changed(p.ctx, e[5].ID))
		sum := sha256.Sum256([]byte("value5"))
		p.want(sum[:])(p.store.PayloadSum(p.ctx, e[5].ID))
		p.want([]byte(nil))(p.store.PayloadSum(p.ctx, -1))
	})

	p.bothSources("empty", func(p *pinned) {
		isEmpty := func() bool { return resultOf(p.store.InQuarantine(p.ctx, 0))(p).Empty }
		p.equal(true, isEmpty())
		unnamed := refusedEvent(1, "a") // neither Groups nor Open lists it
		unnamed.Topic, unnamed.EventID = "", ""
		p.keep(unnamed)
		p.equal(false, isEmpty())
		p.exec("update walpost.quarantine set state = 'discarded' where slot = $1")
		p.equal(true, isEmpty())
		p.editCheckpoint("releasing = '{1}'")
		p.equal(false, isEmpty())
	})

	p.bothSources("keys", func(p *pinned) {
		p.keepNumbered(refusedEvent(1, "a"), refusedEvent(2, "c"), refusedEvent(3, "b"), behindEvent(4, "a"), inTopic("other", refusedEvent(5, "a")))
		p.wantPair([]checkpoint.Quarantined{p.event(1), p.event(3)}, false)(p.store.Release(p.ctx, []checkpoint.Group{{Topic: "orders", Key: []byte("a")}, {Topic: "orders", Key: []byte("b")}}, 2))
		p.want(true)(checkpoint.IsBeingTried(p.ctx, p.db, p.slot, new(p.event(3))))
		p.want(false)(checkpoint.IsBeingTried(p.ctx, p.db, p.slot, new(p.event(2))))
		p.want(int64(1))(checkpoint.CountBeingTried(p.ctx, p.db, p.slot, p.numbered(2, 3)))
		p.want(int64(3))(checkpoint.Releasing(p.ctx, p.db, p.slot))
		p.want(int64(2))(checkpoint.BetweenTries(p.ctx, p.db, p.slot, checkpoint.Selection{}, 0, func(checkpoint.Beginner) error {
			_, _, err := p.store.Release(p.ctx, []checkpoint.Group{{Topic: "orders", Key: []byte("c")}}, 1)
			p.fails(checkpoint.ErrHeld, err)
			return nil
		}))
		p.fails(checkpoint.ErrWentBack, p.store.Published(p.ctx, p.ids(1, 2), "sent"))
		p.ok(p.store.Published(p.ctx, p.ids(1), "sent"))
		p.wantRows("t", "select releasing = $2::bigint[] from walpost.checkpoint where slot = $1", p.ids(3))
		p.wantRows("e1|null|[]|t|null|sent", "select event_id, value, headers, resolved_at is not null, resolved_by, resolved_because from walpost.quarantine where slot = $1 and state = 'published'")

		p.ok(p.store.Orphans(p.ctx))
		p.wantRows("{}", "select releasing from walpost.checkpoint where slot = $1")
		p.want([]checkpoint.Group{{Topic: "orders", Key: []byte("a")}})(p.store.Due(p.ctx))
		list, all := p.release(5, "a")
		p.equal([]any{"e4", true}, []any{eventIDs(list), all})
	})

	p.bothSources("topic", func(p *pinned) {
		due := behindEvent(6, "b")
		due.RetryAt = pastDay(1)
		p.keep(refusedEvent(1, "a"), topicEvent(2, "a"), topicEvent(3, "b"), topicEvent(4, "c"), topicEvent(5, "d"), due)
		_, _, err := p.store.Release(p.ctx, []checkpoint.Group{{Topic: "orders", Key: []byte("b")}}, 5)
		p.fails(checkpoint.ErrHeld, err)
		p.equal(time.Now(), p.event(6).RetryAt)
		p.wantRows("e6", "select event_id from walpost.quarantine where slot = $1 and retry_at > noted_at")

		p.ok(p.store.SetTopicReason(p.ctx, "orders", "reason3", failureWith("why")))
		p.wantEntries("reason1|detail1; reason3|why; reason3|detail3; reason3|why; reason3|why; |", "reason, coalesce(refusal ->> 'text', '')")
		p.editCheckpoint("lsn = '0/1000'")
		list, all := p.release(2)
		p.equal([]any{"e3 e4", false}, []any{eventIDs(list), all})
		p.ok(p.store.Published(p.ctx, idsOf(list), "sent"))
		p.ok(p.store.Found(p.ctx, p.ids(5)))
		p.wantEntries("e1|refused|f|null; e2|behind|f|null; e4|published|t|sent; e5|published|t|found in Kafka; e6|behind|f|null", "event_id, state, value is null, resolved_because")

		p.equal(false, resultOf(p.store.Load(p.ctx))(p).WentBack)
		p.exec("update walpost.quarantine set state = 'topic' where slot = $1 and event_id = 'e4'")
		p.equal(true, resultOf(p.store.Load(p.ctx))(p).WentBack)

		p.exec("update walpost.quarantine set resolved_at = now() - interval '8 days' where slot = $1")
		p.ok(p.store.Forget(p.ctx))
		p.wantEntries("e1; e2; e4; e6", "event_id")
	})

	p.bothSources("without_topic", func(p *pinned) {
		list := []checkpoint.Quarantined{asRow(refusedEvent(1, "")), asRow(refusedEvent(2, "")), topicEvent(3, "a")}
		list[1].RetryAt, list[2].RetryAt = pastDay(2), pastDay(1)
		p.keep(list...)
		p.want([]checkpoint.Group{{Topic: "orders", All: true}, {}})(p.store.Due(p.ctx))
		p.wantPair([]checkpoint.Quarantined{p.event(2)}, true)(p.store.Release(p.ctx, []checkpoint.Group{{}}, 5))
	})

	p.bothSources("failed", func(p *pinned) {
		p.keep(refusedEvent(1, "a"), behindEvent(2, "a"), behindEvent(3, "b"), behindEvent(4, "b"))
		p.release(5, "a")
		p.ok(p.store.Unreleased(p.ctx, p.ids(1, 2), time.Hour))
		p.wantEntries("2|60; 1|null; 1|null; 1|null", "attempts, "+retryInMinutes)
		p.release(5, "a")
		p.ok(p.store.Unreleased(p.ctx, p.ids(1, 2), time.Hour))
		p.wantEntries("3|120; 1|null; 1|null; 1|null", "attempts, "+retryInMinutes)
		p.release(5, "a")
		p.ok(p.store.Unreleased(p.ctx, p.ids(1, 2), -1))
		p.wantEntries("3|null; 1|null; 1|null; 1|null", "attempts, "+retryInMinutes)

		p.release(5, "a", "b")
		p.ok(p.store.NotTried(p.ctx, p.ids(1, 2, 3), p.event(3).ID, failureWith("no leader")))
		p.wantEntries("refused|reason1|detail1 no leader|4|t; behind|||2|f; refused|partition_unavailable|no leader|2|f; behind|||1|f",
			"state, reason, concat_ws(' ', refusal ->> 'text', obstacle ->> 'text'), attempts, retry_at is not null")
		p.wantRows("t", "select releasing = $2::bigint[] from walpost.checkpoint where slot = $1", p.ids(4))
	})

	p.bothSources("partitions", func(p *pinned) {
		list := []checkpoint.Quarantined{refusedEvent(1, "a"), refusedEvent(2, "b"), refusedEvent(3, "c"), inTopic("other", refusedEvent(4, "d"))}
		for i := range list {
			list[i].Reason = "partition_unavailable"
		}
		p.keep(append(list, refusedEvent(5, "e"))...)
		p.ok(p.store.TryAgain(p.ctx, "orders", 2))
		p.wantRows("2", "select count(retry_at) from walpost.quarantine where slot = $1")
		p.ok(p.store.TryAgain(p.ctx, "orders", 0))
		p.wantEntries("t; t; t; f; f", "retry_at is not null")
		p.equal([]string{"other"}, resultOf(p.store.Quarantine(p.ctx))(p).Partly)
	})

	p.bothSources("overtaken", func(p *pinned) {
		p.keep(refusedEvent(1, "a"), behindEvent(2, "a"), refusedEvent(3, "b"), refusedEvent(4, "c"), refusedEvent(5, "d"))
		ids := p.ids(2, 3, 4)
		p.want(int64(2))(p.store.NoteOvertaken(p.ctx, []checkpoint.Overtaken{{ID: ids[0]}, {ID: ids[1], By: pastDay(104)}, {ID: ids[2], By: pastDay(103)}}))
		p.wantEntries("refused|reason1|detail1; refused|newer_in_kafka|Kafka h; refused|newer_in_kafka|Kafka h; refused|reason4|detail4; refused|reason5|detail5", "state, reason, left(refusal ->> 'text', 7)")
		p.wantPair(int64(1), []string{"orders"})(checkpoint.CountDiscarded(p.ctx, p.db, p.slot, p.numbered(3)))
		p.want(p.numbered(3).Numbers)(checkpoint.Retry(p.ctx, p.db, p.slot, p.numbered(3)))
		p.wantRows("e3|behind|||t|walpost-discarded|it may have been discarded before",
			"select event_id, state, reason, concat_ws(' ', refusal ->> 'text', obstacle ->> 'text'), retry_at is not null, headers -> 1 ->> 'name', resolved_because from walpost.quarantine where slot = $1 and resolved_by = session_user")
	})
}
