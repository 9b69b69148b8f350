package slot

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/slot/internal/slottest"
)

const (
	eventSQL   = "insert into outbox (payload) values ('e')"
	messageSQL = "select pg_logical_emit_message(true, 'outbox', 'e')"
	// hugeSQL writes more than the 4,096 changes that the server reads back from a spill file at once.
	hugeSQL = "insert into ledger values (repeat('x', 9000000))"
)

// bulkSQL fills an unpublished table. 200 rows exceed logical_decoding_work_mem.
func bulkSQL(rows int) string {
	return fmt.Sprintf("insert into ledger select repeat('x', 200) from generate_series(1, %d)", rows)
}

// TestStreamedTransactions compares single cases with protocol 1, among them both server bugs of internal/pg/streaming/bugs.md.
func TestStreamedTransactions(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	const read, reconnect, beside = "read", "reconnect", "beside: "
	const bothBugs = "stale catalog and missing abort"
	bulk := bulkSQL(1000)
	staleCatalog := func(ddl, event string) []string {
		return []string{"savepoint s", bulkSQL(1), beside + ddl, bulk, "rollback to s", "release s", event, "commit"}
	}
	cases := []struct {
		name     string
		steps    []string // after begin
		replayed int
		fallback streaming.Reason
	}{
		{"another table", []string{bulk, read, beside + eventSQL, bulk, "commit"}, 0, ""},
		{"interleaved", []string{eventSQL, bulk, read, beside + eventSQL, eventSQL, "commit", eventSQL}, 1, ""},
		{"first relation in a block", []string{eventSQL, bulk, "commit", eventSQL}, 1, ""},
		{"released savepoint", []string{"savepoint s", bulk, "release s", eventSQL, "commit"}, 1, ""},
		{"rollback inside a savepoint", []string{eventSQL, "savepoint s", bulk, read, "rollback", eventSQL}, 0, ""},
		{"prepared", []string{eventSQL, bulk, "prepare transaction 'p'", read, eventSQL, "commit prepared 'p'"}, 1, ""},
		{"prepared and rolled back", []string{eventSQL, bulk, "prepare transaction 'p'", read, "rollback prepared 'p'"}, 0, ""},
		{"alter", []string{eventSQL, bulk, "alter table outbox add c int default 1", eventSQL, "commit", eventSQL}, 1, ""},
		{"alter rolled back", []string{beside + eventSQL, read, "alter table outbox add c int", eventSQL, bulk, read, "rollback", eventSQL}, 0, ""},
		{"reconnect while holding", []string{eventSQL, bulk, read, reconnect, bulk, "commit"}, 1, ""},
		{"over the budget", []string{"insert into outbox (payload) select repeat('x', 1000) from generate_series(1, 9000)", "commit"}, 0, streaming.TooLarge},
		{"error in an open transaction", []string{beside + "alter publication pub rename to other", bulk, beside + "alter publication other rename to pub",
			read, "rollback", eventSQL}, 0, streaming.ServerError},

		{"missing abort, large value", []string{"savepoint s", eventSQL, hugeSQL, read, "rollback to s", "commit"}, 0, streaming.Subtransaction},
		{"missing abort, message", []string{"savepoint s", messageSQL, hugeSQL, read, "rollback to s", "commit"}, 0, streaming.LogicalMessage},
		{"missing abort, reconnect", []string{"savepoint s", bulkSQL(5000), read, reconnect, eventSQL, bulkSQL(200), read, "rollback to s", "commit"},
			0, streaming.Subtransaction},
		{"stale catalog, column", staleCatalog("alter table outbox add c int default 1", eventSQL), 0, streaming.SavepointRollback},
		{"stale catalog, truncate", staleCatalog("truncate outbox", eventSQL), 0, streaming.SavepointRollback},
		{"stale catalog, table", staleCatalog("alter publication pub add table late", "insert into late values ('e')"), 0, streaming.SavepointRollback},
		{"stale catalog, partition", staleCatalog("alter table parted attach partition part default", "insert into parted values ('e')"),
			0, streaming.SavepointRollback},
		// The server notices the abort at the subtransaction's last change, which is the first that needs the catalog.
		{bothBugs, []string{bulk, "savepoint s", bulkSQL(5000), "insert into late values ('')", read, reconnect,
			beside + "alter table outbox add c int default 1", "rollback to s", "release s", eventSQL, "commit"}, 0, streaming.Reconnect},
	}
	slottest.OnServers(t, streamingSettings, func(t *testing.T, srv *pgserver.Server) {
		for _, tc := range cases {
			t.Run(tc.name, func(t *testing.T) {
				c := newComparison(t, srv, slottest.Connect(t, srv.DSN("postgres")))
				writer := slottest.Connect(t, srv.DSN("postgres"))
				slottest.Exec(t, writer, "begin")
				for _, step := range tc.steps {
					switch sql, elsewhere := strings.CutPrefix(step, beside); {
					case step == read:
						c.catchUp()
					case step == reconnect:
						c.streamed.disconnect()
					case elsewhere:
						slottest.Exec(t, c.admin, sql)
					default:
						slottest.Exec(t, writer, sql)
					}
				}
				if diff := c.difference(); diff != "" {
					t.Errorf("-protocol 1 +streaming:\n%s", diff)
				}
				if tc.name == bothBugs && srv.Major() >= 18 {
					return // it discards an aborted subtransaction instead of spilling it
				}
				if r := c.streamed; r.replayed != tc.replayed || r.fallback != tc.fallback {
					t.Errorf("replayed %d with fallback %q, want %d and %q", r.replayed, r.fallback, tc.replayed, tc.fallback)
				}
			})
		}
	})
}

func TestOnlySoundReleasesStream(t *testing.T) {
	t.Parallel()
	for version, want := range map[int]bool{140017: false, 140018: false, 140019: true, 150013: false, 160010: true, 170005: false, 170006: true, 180000: true} {
		s := &Stream{opt: StreamOptions{Consumer: &slotReader{streams: true}}}
		if options := s.chooseProtocol(&Info{ServerVersion: version}); (options[0] == "proto_version '2'") != want {
			t.Errorf("version %d: options %q", version, options)
		}
	}
}

// TestBlocksDoNotCountAsReceived: sendStatus asks for a keepalive only if lastSeen is old, and a server that catches up sends none unasked.
func TestBlocksDoNotCountAsReceived(t *testing.T) {
	t.Parallel()
	s := &Stream{streamed: streamed{assembler: streaming.NewAssembler(180000, 1)}}
	header := "w" + strings.Repeat("\x01", xlogDataHeader-1)
	for _, message := range []string{"S\x00\x00\x00\x07\x01", "E"} {
		if _, skip, err := s.copyData([]byte(header + message)); err != nil || !skip {
			t.Fatalf("%q: skip %v, error %v", message, skip, err)
		}
	}
	if received, _, lastSeen := s.Positions(); received != 0 || !lastSeen.IsZero() {
		t.Errorf("received %s at %s", received, lastSeen)
	}
}
