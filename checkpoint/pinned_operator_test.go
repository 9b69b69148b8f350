package checkpoint_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
)

func TestPinnedOperator(t *testing.T) {
	t.Parallel()
	p := newPinned(t)
	replacedHeader := func(was string) checkpoint.Header {
		return checkpoint.Header{Name: "walpost-replaced", Value: fmt.Appendf(nil, "%x", sha256.Sum256([]byte(was)))}
	}

	p.step("summary", func(p *pinned) {
		first, second, held := refusedEvent(1, "a"), refusedEvent(2, "bb"), behindEvent(3, "a")
		second.Reason, second.Refusal, second.Table, second.RetryAt = "reason1", failureWith("a"), "", time.Now().Add(time.Hour)
		held.Value = make([]byte, 1000)
		future := inTopic("stuck", topicEvent(4, "c"))
		future.Time = pastDay(300)
		p.keep(first, second, held, future, inTopic("waiting", topicEvent(5, "c")))
		p.ok(p.store.KeepPart(p.ctx, positionOf(first), 0, []byte("piece")))
		p.exec("update walpost.quarantine set noted_at = committed_at where slot = $1")
		const headerBytes = int64(len(`[{"name": "h", "text": "1"}]`))
		want := &checkpoint.QuarantineSummary{
			Events: 5, Behind: 1, Bytes: 4*6 + 1000 + 6, Oldest: pastDay(101), Messages: 1, MessageBytes: 6, Topics: []string{"stuck", "waiting"},
			Reasons: []checkpoint.QuarantineReason{
				{Reason: "reason1", Topic: "orders", Events: 2, Oldest: pastDay(101), First: pastDay(1), Largest: 6 + 2 + headerBytes, Partition: 22, Refusal: second.Refusal, RetryAt: second.RetryAt},
				{Reason: "reason4", Topic: "stuck", Events: 1, Oldest: pastDay(104), First: pastDay(300), Partition: 24, Future: true, Refusal: failureWith("detail4"), WholeTopic: true},
				{Reason: "reason5", Topic: "waiting", Events: 1, Oldest: pastDay(105), First: pastDay(5), Partition: 25, Refusal: failureWith("detail5"), WholeTopic: true},
			},
		}
		p.want(want)(p.store.Quarantine(p.ctx))
		want.Reasons[0].Largest = 1000 + 1 + headerBytes
		p.want(want)(checkpoint.ReadQuarantineForHints(p.ctx, p.db, p.slot))
		p.want([]string{"waiting"})(p.store.TopicsAfter(p.ctx, "stuck"))
	})

	p.step("more topics than the summary lists", func(p *pinned) {
		var list []checkpoint.Quarantined
		for n := range 130 {
			q := inTopic(fmt.Sprint("topic", n%120), topicEvent(n+1, "a"))
			q.Reason = "missing"
			list = append(list, q)
		}
		p.keep(list...)
		q, err := p.store.Quarantine(p.ctx)
		p.ok(err)
		p.want([]checkpoint.QuarantineTotal{{Reason: "missing", Topics: 120, Events: 130, Oldest: q.Oldest}})(q.Totals, nil)
	})

	p.step("lists", func(p *pinned) {
		p.keepNumbered(refusedEvent(1, "a"), behindEvent(2, "a"), behindEvent(3, "a"), refusedEvent(4, "b"), behindEvent(5, "b"),
			inTopic("stuck", topicEvent(6, "a")), asRow(refusedEvent(7, "")))
		listed := func(events ...int) (list []checkpoint.Quarantined) {
			for _, n := range events {
				q := p.event(n)
				q.Value = nil
				list = append(list, q)
			}
			return list
		}
		for _, c := range []struct {
			selection      checkpoint.Selection
			refused, whole []int
		}{
			{checkpoint.Selection{}, []int{1, 4, 6, 7}, []int{1, 2, 3, 4, 5, 6, 7}},
			{p.numbered(1, 6), []int{1, 6}, []int{1, 2, 3, 6}},
			{checkpoint.Selection{Topic: new("orders")}, []int{1, 4}, []int{1, 2, 3, 4, 5}},
			{checkpoint.Selection{Topic: new("")}, []int{7}, []int{7}},
			{checkpoint.Selection{Reason: "reason4"}, []int{4}, []int{4, 5}},
			{checkpoint.Selection{After: p.event(3).ID}, []int{4, 6, 7}, []int{4, 5, 6, 7}},
			{checkpoint.Selection{Numbers: []int64{}}, nil, nil},
		} {
			p.want(listed(c.refused...))(checkpoint.ListQuarantined(p.ctx, p.db, p.slot, c.selection, 10))
			p.want(listed(c.whole...))(checkpoint.ListWithHeld(p.ctx, p.db, p.slot, c.selection, 10))
			p.wantPair(int64(len(c.refused)), int64(len(c.whole)-len(c.refused)))(checkpoint.CountQuarantined(p.ctx, p.db, p.slot, c.selection))
		}
		p.want(listed(1, 4))(checkpoint.ListQuarantined(p.ctx, p.db, p.slot, checkpoint.Selection{}, 2))
		p.want(listed(1, 2))(checkpoint.ListWithHeld(p.ctx, p.db, p.slot, checkpoint.Selection{}, 2))
		p.want(listed(1, 2, 3))(checkpoint.OpenQuarantined(p.ctx, p.db, p.slot, 3))
		p.want(&listed(4)[0])(checkpoint.BlockingEvent(p.ctx, p.db, p.slot, "orders", []byte("b"), p.event(5).ID))
		p.want((*checkpoint.Quarantined)(nil))(checkpoint.BlockingEvent(p.ctx, p.db, p.slot, "orders", []byte("b"), p.event(4).ID))
		p.want(&listed(6)[0])(checkpoint.BlockingEvent(p.ctx, p.db, p.slot, "stuck", []byte("z"), p.event(7).ID))
		p.want(int64(2))(checkpoint.CountBehind(p.ctx, p.db, p.slot, new(p.event(1))))
		p.want(p.event(4).Number)(checkpoint.HeldBy(p.ctx, p.db, p.slot, new(p.event(5))))
		p.want(int64(0))(checkpoint.HeldBy(p.ctx, p.db, p.slot, new(p.event(4))))
		p.want(true)(checkpoint.KnowsPosition(p.ctx, p.db, p.slot, checkpoint.Position{Commit: 0x200, Ordinal: 102}))
		p.want(false)(checkpoint.KnowsPosition(p.ctx, p.db, p.slot, checkpoint.Position{Commit: 0x200, Ordinal: 101}))
		p.wantPair([]string{"e7", "e6", "e5"}, streamEvent(7, "", "").Commit+1)(checkpoint.AsideSince(p.ctx, p.db, p.slot, 0x500))
		p.equal(p.query("select id, number from walpost.quarantine where slot = $1 and event_id = 'e1'"), fmt.Sprint(p.event(1).ID, "|", p.event(1).Number))
	})

	p.step("discard_and_retry", func(p *pinned) {
		p.keepNumbered(refusedEvent(1, "a"), behindEvent(2, "a"), refusedEvent(3, "b"), topicEvent(4, "c"), topicEvent(5, "d"), inTopic("other", refusedEvent(6, "a")))
		p.want(p.numbered(1).Numbers)(checkpoint.Discard(p.ctx, p.db, p.slot, checkpoint.Selection{Reason: "reason1"}, "unwanted"))
		p.wantRows("e1|discarded|t|unwanted", "select event_id, state, resolved_by = session_user, resolved_because from walpost.quarantine where slot = $1 and resolved_at is not null")
		p.wantEntries("f; t; f; f; f; f", "retry_at is not null")
		p.want(p.numbered(3, 4).Numbers, inAnyOrder)(checkpoint.Retry(p.ctx, p.db, p.slot, checkpoint.Selection{Topic: new("orders")}))
		p.wantEntries("null; f; t; t; null; null", "retry_at = 'epoch'")

		p.exec("update walpost.quarantine set resolved_at = $2 where slot = $1 and state = 'discarded'", pastDay(9))
		p.wantPair(int64(1), []string{"orders"})(checkpoint.CountDiscarded(p.ctx, p.db, p.slot, p.numbered(1, 6)))
		p.want(p.numbered(1).Numbers)(checkpoint.Retry(p.ctx, p.db, p.slot, p.numbered(1)))
		want := refusedEvent(1, "a")
		want.RetryAt, want.Headers = time.Now(), append(want.Headers, checkpoint.Header{Name: checkpoint.LateHeader, Value: []byte("2020-01-09T00:00:00Z")})
		p.wantEvent(1, want)
		p.wantRows("null|it was discarded before: unwanted", "select resolved_at, resolved_because from walpost.quarantine where slot = $1 and event_id = 'e1'")
	})

	p.step("outcome", func(p *pinned) {
		var list []checkpoint.Quarantined
		var all []int
		for _, kind := range []struct {
			count int
			state checkpoint.State
			retry time.Time
			why   string
		}{
			{1, checkpoint.StateRefused, time.Time{}, "z"}, {2, checkpoint.StateBehind, time.Time{}, ""}, {1, checkpoint.StateRefused, time.Time{}, "a"},
			{3, checkpoint.StateRefused, pastDay(1), "b"}, {5, checkpoint.StateDiscarded, time.Time{}, "c"}, {6, checkpoint.StatePublished, time.Time{}, "d"},
		} {
			for range kind.count {
				q := streamEvent(len(list)+1, kind.state, "a")
				if q.RetryAt, q.Refusal = kind.retry, nil; kind.why != "" {
					q.Refusal = failureWith(kind.why)
				}
				list, all = append(list, q), append(all, len(list)+1)
			}
		}
		p.keepNumbered(append(list, refusedEvent(50, "unselected"))...)
		p.exec(`update walpost.quarantine set obstacle = '{"text": "down"}' where slot = $1 and refusal ->> 'text' = 'z'`)
		p.want(checkpoint.Outcome{Untried: 1, Behind: 2, Waiting: 3, Refused: 4, Discarded: 5, Published: 6, Latest: failureWith("down")})(
			checkpoint.OutcomeOf(p.ctx, p.db, p.slot, p.numbered(all...).Numbers))
	})

	p.step("replace", func(p *pinned) {
		p.keepNumbered(refusedEvent(1, "a"), refusedEvent(2, "b"), refusedEvent(3, "c"))
		list := []checkpoint.Replacement{{Quarantined: inTopic("moved", refusedEvent(11, "x"))}, {Quarantined: inTopic("moved", refusedEvent(12, "y")), SameValue: true}, {Quarantined: refusedEvent(13, "a")}}
		for i, id := range p.ids(1, 2, 3) {
			list[i].ID = id
		}
		p.want(p.numbered(1, 2, 3).Numbers, inAnyOrder)(checkpoint.Replace(p.ctx, p.db, p.slot, list, "fixed"))
		for i, r := range list {
			want := refusedEvent(i+1, string(r.Key))
			want.Topic, want.Partition, want.Time, want.RetryAt = r.Topic, r.Partition, r.Time, time.Now()
			want.Headers = append(r.Headers, replacedHeader(string(want.Value)))
			if !r.SameValue {
				want.Value = r.Value
			}
			if i == 2 { // joins the key that e1 had when the statement began
				want.State, want.Refusal = checkpoint.StateBehind, nil
			}
			p.wantEvent(i+1, want)
		}
		p.wantEntries("t|fixed; t|fixed; t|fixed", "resolved_by = session_user, resolved_because")
		p.ok(checkpoint.CheckReplaced(p.ctx, p.db, p.slot, map[int64]int{p.event(2).Number: 1, p.event(3).Number: 1}))

		stale := p.event(2)
		p.replace(2)
		_, err := checkpoint.Replace(p.ctx, p.db, p.slot, []checkpoint.Replacement{{Quarantined: p.event(1)}, {Quarantined: stale}}, "stale")
		if replaced, ok := errors.AsType[*checkpoint.ReplacedError](err); !ok || replaced.Number != stale.Number {
			p.Errorf("replacing an event that was replaced since it was read: %v", err)
		}
		p.wantEntries("fixed; fixed; fixed", "resolved_because")
	})

	p.bothSources("replacement_with_a_row_time", func(p *pinned) {
		p.keepNumbered(refusedEvent(1, "a"))
		inKafka := refusedEvent(1, "a")
		inKafka.Headers = append(inKafka.Headers, checkpoint.Header{Name: "walpost-row-time", Value: []byte("2020-02-03T04:05:06Z")})
		p.want(p.ids(1))(p.store.ReplaceAgain(p.ctx, []checkpoint.ReplacedBefore{{Quarantined: inKafka, Was: []byte("another value")}}))
	})

	p.bothSources("replaced_before_a_restore", func(p *pinned) {
		p.keepNumbered(asRow(refusedEvent(1, "")), refusedEvent(2, "b"))
		record, otherValue := inTopic("moved", refusedEvent(11, "x")), refusedEvent(12, "y")
		record.EventID, otherValue.EventID = "e1", "e2"
		was := replacedHeader("value1").Value
		p.want(p.ids(1))(p.store.ReplaceAgain(p.ctx, []checkpoint.ReplacedBefore{{Quarantined: record, Was: was}, {Quarantined: otherValue, Was: was}}))
		want := inTopic("moved", refusedEvent(1, "x"))
		want.Value, want.Headers = record.Value, record.Headers
		p.wantEvent(1, want)
		p.wantEntries("t|replaced as in Kafka: the database had lost that; null|null", "resolved_by = session_user, resolved_because")
		p.want([][]byte{[]byte("e3")})(p.store.WithoutEntry(p.ctx, [][]byte{[]byte("e1"), []byte("e3")}))

		lost := streamEvent(3, checkpoint.StatePublished, "c")
		lost.Table = "public." + p.slot
		p.ok(p.store.NoteReplaced(p.ctx, &lost))
		p.ok(p.store.NoteReplaced(p.ctx, &lost))
		lost.Reason, lost.Refusal = "", nil
		p.wantEvent(3, lost)
		p.wantRows("t|found in Kafka", "select resolved_by = session_user, resolved_because from walpost.quarantine where slot = $1 and resolved_at is not null")
		var changed []checkpoint.Quarantined
		p.ok(checkpoint.EachChanged(p.ctx, p.db, p.slot, func(q *checkpoint.Quarantined) error {
			changed = append(changed, *q)
			return nil
		}))
		p.equal([]checkpoint.Quarantined{{ID: p.event(3).ID, Table: lost.Table, EventID: "e3", Topic: "orders", Partition: 23, Key: lost.Key, Value: lost.Value}}, changed)
		p.ok(checkpoint.ForgetChanged(p.ctx, p.db, lost.Table, []string{"e1"}))
		p.want([]string{"e3"})(checkpoint.ChangedIn(p.ctx, p.db, lost.Table))
		p.ok(checkpoint.ForgetChanged(p.ctx, p.db, lost.Table, []string{"e3"}))
		lost.Value, lost.Headers = nil, nil
		p.wantEvent(3, lost)
	})
}
