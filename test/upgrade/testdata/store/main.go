// Command store fills every table of the schema walpost, with every packed format. The tests build it
// against the last release.
//
//	store DSN write   creates and fills the tables
//	store DSN read    prints what this release reads from them
package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/test/upgrade/readback"
)

const slot = readback.Slot

var (
	ctx   = context.Background()
	conn  *pgx.Conn
	store *checkpoint.Store

	past    = time.Date(2025, 3, 4, 5, 6, 7, 890123000, time.UTC)
	future  = past.AddDate(200, 0, 0)
	orders0 = checkpoint.Partition{Topic: "orders"}
	orders1 = checkpoint.Partition{Topic: "orders", Number: 1}
	// The OID of pg_class exists on every server, and that of dropped on none.
	table   = stored.Table{OID: 1259, Name: readback.Table}.String()
	dropped = stored.Table{OID: 4000000001, Name: `"Old Tenant".outbox`}.String()
)

func main() {
	conn = must(pgx.Connect(ctx, os.Args[1]))
	if os.Args[2] == "read" {
		fmt.Println(strings.Join(must(readback.Lines(ctx, conn)), "\n"))
		return
	}
	must(outbox.Migrate(ctx, conn, outbox.MigrateOptions{}))
	exec(`insert into walpost.aggregate_versions values ('order', 'order-1', 7)`)
	exec(checkpoint.Statements()...)
	exec(checkpoint.CreateCursor, checkpoint.CreateWorkers)
	store = checkpoint.NewStore(conn.Config(), slot, "walpost/store")
	writeCheckpoint()
	writeGaps()
	check(store.KeepTopicIDs(ctx, readback.Cluster, map[string]string{"orders": "_viIBf1FRleIyj0UJGDOdA"})) // a kafka_lost gap forgets them
	writeQuarantine()
	writeOperations()
	writeRetention()
	writePolling()
	check(store.NoteAdvanced(ctx, &checkpoint.Gap{From: 0x9000, To: 0x9800, PublishedBefore: "400", NotedAt: past, Offsets: map[checkpoint.Partition]int64{orders0: 6}}))
	check(store.Doubt(ctx, "the database may be a clone"))
}

func writeCheckpoint() {
	c := checkpoint.Checkpoint{
		SystemID: "7000000000000000001", Timeline: 1, LSN: 0x9000, KafkaCluster: readback.Cluster, Ahead: new(int64(2 << 20)),
		Offsets:     map[checkpoint.Partition]int64{orders0: 7, orders1: 1 << 40},
		Producers:   []checkpoint.Producer{{ID: 1000, Epoch: 3}, {ID: 1001}},
		Publication: `{"Name":"orders","OID":16423,"Tables":[{"Schema":"public","Name":"orders_outbox","OID":1259},{"Schema":"Old Tenant","Name":"outbox","OID":4000000001}]}`,
		Tables:      []string{table, dropped},
		Recent:      stored.WithLastTransaction(nil, readback.Table, 450),
	}
	must(store.Claim(ctx, c, readback.Instance))
	check(store.Save(ctx, c, false))
	check(store.KeepDeleted(ctx, checkpoint.Deletions{
		Rows: 12, In: "16384 00000001 1741064767.890123 never", Parts: `[{"OID": 4000000002, "File": 4000000003, "Name": "orders_2025", "Parent": "orders_outbox"}]`,
		Newest: []string{stored.LastRow{Table: readback.Table, Column: "seq", Number: 30, Says: map[string]string{"event_id": "e30"}}.String()},
	}))
	check(store.WaitedInVain(ctx, stored.InVain{TransactionCoordinator: true, GroupCoordinator: true, Leader: true, DeletedTopics: []string{"invoices"}}.Entries()))
	must(store.NoteTopic(ctx, "<aggregate_type>"))
	must(store.NoteTopic(ctx, stored.Routing("shop.<aggregate_type>", map[string]string{"order": "orders"})))
	check(store.NoteSnapshot(ctx, checkpoint.SnapshotDelivered))
	check(store.CompareTo(ctx, 0x8800))
}

func writeGaps() {
	note := func(g checkpoint.Gap) []checkpoint.Gap {
		check(store.NoteGap(ctx, g))
		open := must(store.Gaps(ctx))
		return open[len(open)-1:]
	}
	request := func(gaps []checkpoint.Gap, wanted checkpoint.Wanted) []checkpoint.Gap {
		must(checkpoint.RequestRefill(ctx, conn, slot, gaps, wanted))
		return gaps
	}
	filled := note(checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.SlotLost, Detail: "the server invalidated the slot", PublishedBefore: "300"})
	check(store.Refilled(ctx, request(filled, checkpoint.Wanted{}), stored.Summary{Events: 5, Rows: 9}.With(stored.OnDeclaration)))
	givenUp := note(checkpoint.Gap{From: 0x300, To: 0x400, Reason: checkpoint.OldPrimary, Detail: "the old primary has more WAL"})
	must(checkpoint.CloseGap(ctx, conn, slot, givenUp[0].ID, stored.GivenUp+"it's test data; 100%"))

	doubted := note(checkpoint.Gap{From: 0x500, To: 0x600, Reason: checkpoint.KafkaLost, Detail: "orders/1 was truncated", Lost: map[checkpoint.Partition]int64{orders1: 1 << 39}})
	check(store.RefillFailed(ctx, request(doubted, checkpoint.Wanted{All: true}), stored.Summary{Events: 2, Rows: 3}.With(`run "walpost recover --give-up REASON"`)))
	request(note(checkpoint.Gap{
		From: 0x700, Reason: checkpoint.SlotMissing, Detail: "the slot was dropped", PublishedBefore: "350",
		Tables:  []string{stored.Table{Replaced: true, Name: readback.Table}.String()},
		Offsets: map[checkpoint.Partition]int64{orders0: 5},
	}), checkpoint.Wanted{From: past})
	note(checkpoint.Gap{From: 0x800, To: 0x900, Reason: checkpoint.PublicationChanged, Detail: "a table joined late", Only: true, NewTables: true, Tables: []string{table}})
	note(checkpoint.Gap{
		From: 0xa00, To: 0xb00, Reason: checkpoint.AnotherKafka, Detail: stored.KafkaMoved("cluster-0", readback.Cluster),
		Tables: []string{stored.Table{Dumped: true, Name: "public.dumped"}.String()},
	})
	check(store.Refilling(ctx, 1234))
}

// writeQuarantine stores an event in each state and form. Event n gets the number n.
func writeQuarantine() {
	event := func(n int, key string, state checkpoint.State) checkpoint.Quarantined {
		q := checkpoint.Quarantined{
			State: state, Commit: pglogrepl.LSN(0x1000 + n), Ordinal: uint32(n), Digest: [16]byte{0: 0xd1, 15: byte(n)}, EventID: fmt.Sprint("e", n), Table: readback.Table,
			Topic: "orders", Partition: 1, Key: []byte(key), Value: fmt.Appendf(nil, `{"n": %d}`, n), Time: past, Committed: past,
			Headers: []checkpoint.Header{{Name: "id", Value: fmt.Append(nil, "e", n)}},
		}
		if state != checkpoint.StateBehind {
			q.Reason, q.Detail = "MESSAGE_TOO_LARGE", stored.Explanation{Cause: "the record is too large", Hint: "raise max.message.bytes"}.Stored()
		}
		return q
	}
	binary := event(1, "order-1", checkpoint.StateRefused)
	binary.Value, binary.RetryAt = []byte("\x00\xff'\\"), future
	binary.Headers = []checkpoint.Header{{Name: "text", Value: []byte("größer \"<\"")}, {Name: "bytes", Value: []byte{0, 0xff}}, {Name: "empty", Value: []byte{}}, {Name: "null"}, {Name: "text", Value: []byte("again")}}
	dated := event(2, "order-1", checkpoint.StateBehind)
	dated.Committed = past.Add(time.Microsecond) // the application chose the record's time, and it equals the commit's
	tombstone := event(3, "", checkpoint.StateTopic)
	tombstone.Topic, tombstone.Reason, tombstone.Key, tombstone.Value = "invoices", "UNKNOWN_TOPIC_OR_PARTITION", nil, nil
	row := event(4, "order-4", checkpoint.StateRefused)
	row.Row, row.Reason, row.Topic, row.Headers = true, "row_too_large", "", nil
	referenced, sum := event(5, "order-4", checkpoint.StateBehind), sha256.Sum256([]byte("in the outbox"))
	referenced.Value, referenced.Bytes, referenced.Reference = nil, len("in the outbox"), sum[:]
	fromTable := event(6, "order-6", checkpoint.StateRefused)
	fromTable.Commit, fromTable.Ordinal = 0, 0
	unplaced := event(11, "order-11", checkpoint.StateRefused)
	unplaced.Unplaced = true

	for i, piece := range []string{"first\x00", "second"} {
		check(store.KeepPart(ctx, checkpoint.Position{Commit: row.Commit, Ordinal: row.Ordinal}, i, []byte(piece)))
	}
	list := []checkpoint.Quarantined{binary, dated, tombstone, row, referenced, fromTable}
	for n := 7; n <= 10; n++ {
		list = append(list, event(n, fmt.Sprint("order-", n), checkpoint.StateRefused))
	}
	check(store.Keep(ctx, list))
	check(store.Keep(ctx, []checkpoint.Quarantined{unplaced}))
	fromTable.There = 6 // a second backfill moves it: it gets another id and keeps its number
	check(store.Keep(ctx, []checkpoint.Quarantined{fromTable}))

	release := func(key string) {
		_, _, err := store.Release(ctx, []checkpoint.Group{{Topic: "orders", Key: []byte(key)}}, 10)
		check(err)
	}
	must(checkpoint.Discard(ctx, conn, slot, checkpoint.Selection{Numbers: []int64{7}}, "a test order"))
	replaced := must(checkpoint.ReadQuarantined(ctx, conn, slot, 8))
	replaced.Value = []byte("shorter")
	must(checkpoint.Replace(ctx, conn, slot, []checkpoint.Replacement{{Quarantined: *replaced}}, "shortened"))
	release("order-8")
	check(store.Published(ctx, []int64{8}, ""))
	release("order-9")
	check(store.NotTried(ctx, []int64{9}, 0, stored.Explanation{Cause: "the topic is missing", Hint: "create it"}.Stored()))
	release("order-10") // and the relay exits
}

func writeOperations() {
	check(store.LogRouting(ctx, readback.Instance, map[string]string{"partitioner": "murmur2"}, []string{"the partitioner was crc32"}))
	operation := checkpoint.Operation{Run: "run-1", Slot: slot, Operator: "ann@host", Command: "walpost recover", Arguments: []string{"--gap", "2"}, Reason: "test data", Plan: []string{"give up gap 2"}}
	check(operation.Log(ctx, conn, ""))
	check(operation.Log(ctx, conn, "done"))
	check(checkpoint.StartMaintenance(ctx, conn, slot, future.Sub(past), "a new broker", "ann"))
	replay := checkpoint.Replay{Run: readback.Replay, Slot: slot, Selection: []byte(`{"topic": "orders"}`), Events: 17, Table: readback.Table, Place: "(3,14)"}
	check(replay.Save(ctx, conn))
	check(store.NoteKafkaOnly(ctx, []checkpoint.KafkaOnly{
		{Topic: "orders", Partition: 1, Offset: 40, Events: 1, EventID: "e40", Key: "order-40", Time: past, Version: 3},
		{Topic: "orders", Partition: 1, Offset: 41, Events: 9, Time: past, Uncertain: true},
	}))
}

func writeRetention() {
	check(checkpoint.SaveCleaned(ctx, conn, readback.Table, []*checkpoint.Cleaned{
		{Slice: past.Truncate(time.Hour), Events: 10, Sum: -1 << 62, Xor: 1 << 62, Counted: 8, Oldest: past, Newest: past.Add(time.Minute)},
		{Events: 1, Sum: 2, Xor: 3, Oldest: past, Newest: past},
	}))
	check(checkpoint.NoteDropped(ctx, conn, readback.Table, "pg_type"))
	must(checkpoint.AddRetentionHold(ctx, conn, checkpoint.RetentionHold{Tenant: "acme", Reason: "an audit", By: "ann"}))
	must(checkpoint.AddRetentionHold(ctx, conn, checkpoint.RetentionHold{AggregateType: "order", Aggregate: "order-1", Until: future, Reason: "a dispute", By: "bob"}))
	reader := fmt.Sprint("store_", os.Getpid())
	exec("select pg_create_logical_replication_slot('" + reader + "', 'pgoutput')")
	_, _, err := checkpoint.ReadersConfirmed(ctx, conn, slot)
	check(err)
	exec("select pg_drop_replication_slot('" + reader + "')")
}

func writePolling() {
	exec(`insert into walpost.poll_cursor (source, outbox, system_identifier, database_oid, done_snapshot, position, window_end, window_at, window_seq, window_position, owner, epoch)
		values ('` + readback.Cursor + `', '` + readback.Table + `', '7000000000000000001', 16384, '400:403:401', 81, '{410:410:}', array[now()], '{30}', '{81}', '` + readback.Instance + `', 4)`)
	shares := checkpoint.Shares("poll.invoices", 2)
	must(checkpoint.Attend(ctx, conn, shares, checkpoint.Worker{
		Instance: readback.Instance, Host: "relay-0", Topic: "<aggregate_type>",
		Troubles: map[string]checkpoint.Trouble{shares[1]: {Reason: "kafka_unreachable", Detail: "no broker answers", Hint: "check the brokers"}},
	}))
}

func exec(statements ...string) {
	for _, sql := range statements {
		must(conn.Exec(ctx, sql))
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
