package checkpoint_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
)

// TestPinnedRecords covers the small tables: kafka_only, maintenance, replay and operator_log.
func TestPinnedRecords(t *testing.T) {
	t.Parallel()
	p := newPinned(t)
	p.bothSources("kafka_only", func(p *pinned) {
		list := []checkpoint.KafkaOnly{
			{Topic: "a", Partition: 2, Offset: 3, Events: 1, EventID: "40", Key: "key", Time: pastDay(5), Version: 6, Uncertain: true, NotedAt: time.Now()},
			{Topic: "b", Events: 1, EventID: "30", Time: pastDay(6), Uncertain: true, NotedAt: time.Now()},
			{Topic: "c", Events: 7, Time: pastDay(7), NotedAt: time.Now()},
		}
		p.ok(p.store.NoteKafkaOnly(p.ctx, list))
		p.ok(p.store.NoteKafkaOnly(p.ctx, list[:1]))
		p.want(list)(checkpoint.ListKafkaOnly(p.ctx, p.db, p.slot))
		p.want(checkpoint.KafkaOnlySummary{Events: 9, Uncertain: 2})(p.store.KafkaOnly(p.ctx))
		p.ok(checkpoint.ComparedKafkaOnly(p.ctx, p.db, p.slot, []string{"30"}))
		list[0].Uncertain = false
		p.want([]checkpoint.KafkaOnly{list[0], list[2]})(checkpoint.ListKafkaOnly(p.ctx, p.db, p.slot))
		p.ok(checkpoint.CloseKafkaOnly(p.ctx, p.db, p.slot, "because"))
		p.want(checkpoint.KafkaOnlySummary{})(checkpoint.SumKafkaOnly(p.ctx, p.db, p.slot))
		p.wantRows("t|because", "select distinct closed_by = session_user, closed_because from walpost.kafka_only where slot = $1")
		p.want(int64(47))(checkpoint.LastLostID(p.ctx, p.db, p.slot))

		points := []checkpoint.KafkaOnly{{Partition: -1, Offset: 8, Key: "{}", Time: pastDay(8), Uncertain: true, NotedAt: time.Now()}}
		p.ok(p.store.NoteKafkaOnly(p.ctx, points))
		p.ok(checkpoint.CloseKafkaOnly(p.ctx, p.db, p.slot, "too early"))
		p.want(points)(p.store.RestorePoints(p.ctx))
		p.ok(p.store.DeleteRestorePoint(p.ctx, 8))
		p.wantRows("2", "select count(*) from walpost.kafka_only where slot = $1")
	})

	p.bothSources("maintenance", func(p *pinned) {
		p.ok(checkpoint.StartMaintenance(p.ctx, p.db, p.slot, time.Hour, "first", "somebody"))
		p.wantRows("first|somebody|01:00:00", "select reason, started_by, to_char(until - started_at, 'HH24:MI:SS') from walpost.maintenance where slot = $1")
		p.exec("update walpost.maintenance set started_at = $2 where slot = $1", pastDay(1))
		p.ok(checkpoint.StartMaintenance(p.ctx, p.db, p.slot, 3*time.Hour, "reason", "operator"))
		got := resultOf(p.store.Maintenance(p.ctx))(p)
		got.Left = got.Left.Round(time.Hour)
		p.equal(&checkpoint.Maintenance{Since: pastDay(1), Until: time.Now().Add(3 * time.Hour), Left: 3 * time.Hour, Reason: "reason", By: "operator"}, got)
		p.want(true)(checkpoint.StopMaintenance(p.ctx, p.db, p.slot))
		p.want(false)(checkpoint.StopMaintenance(p.ctx, p.db, p.slot))
		p.want((*checkpoint.Maintenance)(nil))(checkpoint.ReadMaintenance(p.ctx, p.db, p.slot))
	})

	p.step("replay", func(p *pinned) {
		r := &checkpoint.Replay{Run: "saved", Slot: p.slot, Selection: json.RawMessage(`{"all": true}`), Events: 2, Table: "table", Place: "place"}
		p.ok(r.Save(p.ctx, p.db))
		p.want(r)(checkpoint.LoadReplay(p.ctx, p.db, p.slot, "saved"))
		r.Events, r.Table, r.Place, r.Finished = 3, "next table", "next place", true
		p.ok(r.Save(p.ctx, p.db))
		p.want(r)(checkpoint.LoadReplay(p.ctx, p.db, p.slot, "saved"))
		p.want((*checkpoint.Replay)(nil))(checkpoint.LoadReplay(p.ctx, p.db, "another_slot", "saved"))

		o := checkpoint.Operation{Run: "logged", Slot: p.slot, Operator: "operator", Command: "walpost replay", Arguments: []string{"argument"}, Reason: "reason", Plan: []string{"plan"}}
		p.ok(o.Log(p.ctx, p.db, ""))
		p.ok(o.Log(p.ctx, p.db, "done"))
		p.wantRows("logged|operator|walpost replay|{argument}|reason|{plan}|null; logged|operator|walpost replay|{argument}|reason|{plan}|done",
			"select run, split_part(operator, ' from ', 1), command, arguments, reason, plan, outcome from walpost.operator_log where slot = $1 order by id")
		p.want(map[string]bool{"saved": true, "logged": true})(checkpoint.ReplayRuns(p.ctx, p.db))
		p.want(map[string]bool{"logged": true})(checkpoint.ReplayRuns(p.ctx, p.connect(p.relayRole("replay"))))
	})

	p.bothSources("routing", func(p *pinned) {
		p.ok(p.store.LogRouting(p.ctx, "i1", map[string]string{"a": "1", "b": "2"}, []string{"before the first record"}))
		p.save(checkpoint.Checkpoint{Offsets: offsetMap{ordersPartition: 10}})
		p.ok(p.store.LogRouting(p.ctx, "i2", map[string]string{"a": "3"}, []string{"first", "second"}))
		p.ok(checkpoint.StartMaintenance(p.ctx, p.db, p.slot, time.Hour, "", ""))
		p.ok(p.store.LogRouting(p.ctx, "i3", nil, []string{"announced"}))
		p.want(map[string]string{"a": "3", "b": "2"})(p.store.Routing(p.ctx))
		p.wantRows("i1|instance i1|routing recorded; i2|instance i2|routing changed; i3|instance i3|routing changed during maintenance",
			"select run, split_part(operator, ' from ', 1), outcome from walpost.operator_log where slot = $1 order by id")

		acknowledge := checkpoint.Operation{Slot: p.slot, Command: "walpost maintenance acknowledge"}
		p.ok(acknowledge.Log(p.ctx, p.db, stored.OperationFailed+"why"))
		p.want([]checkpoint.RoutingChange{{At: time.Now(), Text: "first"}, {At: time.Now(), Text: "second"}})(checkpoint.RoutingChanges(p.ctx, p.db, p.slot))
		p.ok(acknowledge.Log(p.ctx, p.db, "done"))
		p.want([]checkpoint.RoutingChange{})(checkpoint.RoutingChanges(p.ctx, p.db, p.slot))
	})
}
