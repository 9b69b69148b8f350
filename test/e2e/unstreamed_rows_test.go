package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9OlderRowsWithoutInit sets an outbox up by the printed script, or with a slot made by hand. Only rows from before
// the slot or cursor are a question, and its answer lasts.
func TestI9OlderRowsWithoutInit(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, way := range []string{"script", "script for polling", "slot by hand", "slot by hand before init"} {
		for _, older := range []int{0, 3} {
			t.Run(fmt.Sprintf("%s, %d rows", way, older), func(t *testing.T) {
				t.Parallel()
				o := bareOutbox(t, testkit.Postgres(t, 0).NewDB(t), testkit.Kafka(t).Addr())
				o.createTopic("order")
				o.exec(`create table outbox_events (seq bigserial, event_id uuid, aggregate_type text, aggregate_id text, event_type text, payload jsonb,
					occurred_at timestamptz, created_at timestamptz default now())`)
				o.insertMany("order", 1, older, 1)
				source := "--source=slot"
				if way == "script for polling" {
					source = "--source=poll"
				}
				tables, slot, _ := strings.Cut(o.must("init", "--print", "--failover=false", source), "\ncommit;\n")
				createSlot := func() { o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot) }
				switch way {
				case "slot by hand before init":
					o.exec(`create publication ` + o.slot + ` for table outbox_events with (publish = 'insert')`)
					createSlot()
					o.must("init")
				case "slot by hand":
					o.exec(tables + "\ncommit")
					createSlot()
				default:
					o.exec(tables + "\ncommit")
					o.exec(slot)
				}
				o.insertMany("order", 11, 2, 1)
				asks := func(flags ...string) bool {
					r := o.start(append(flags, source)...)
					defer r.stop()
					r.awaitReady()
					return query[bool](o, `select bool_or(snapshot = 'undecided') from walpost.checkpoint`)
				}
				if got := asks(); got != (older > 0) {
					t.Fatalf("the first relay asks: %t", got)
				}
				if older > 0 && (!asks() || asks("--snapshot", "none")) {
					t.Fatal("the question must last until it is answered")
				}
				if asks() {
					t.Error("a later relay asks")
				}
			})
		}
	}
}

// TestI9AttachedRowsWithPolling attaches an empty table, which asks nothing, and one whose rows the cursor has passed.
func TestI9AttachedRowsWithPolling(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for major, stopped := range map[int]bool{13: true, 14: false} {
		t.Run(fmt.Sprintf("%d, stopped %t", major, stopped), func(t *testing.T) {
			t.Parallel()
			o := bareOutbox(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())
			o.polled = true
			o.exec(`create table outbox_events (seq bigserial, event_id uuid, aggregate_type text, aggregate_id text, event_type text, payload jsonb,
				occurred_at timestamptz, created_at timestamptz default now()) partition by range (created_at)`)
			o.must("init")
			o.createTopic("order")
			r := o.start("--poll-interval", "1s")
			r.awaitReady()
			o.exec(`create table recent (like outbox_events including all); create table import (like outbox_events including all)`)
			o.exec(`insert into import (event_id, aggregate_type, aggregate_id, event_type, payload, created_at)
				values (gen_random_uuid(), 'order', 'attached', 'Made', '{}', now() - interval '10 days')`)
			o.exec(`alter table outbox_events attach partition recent for values from (now() - interval '1 day') to (maxvalue)`)
			o.insertMany("order", 1, 3, 1)
			r.awaitPublished(3)
			o.awaitPolled()
			testkit.Await(t, "the check of the empty table", func() bool {
				return query[bool](o, `select publication like '%"Links"%' from walpost.checkpoint`)
			})
			if gaps := query[int](o, `select count(*)::int from walpost.gap`); gaps > 0 {
				t.Fatal("an empty table has opened a gap")
			}
			if stopped {
				r.stop()
			}
			o.exec(`alter table outbox_events attach partition import for values from (minvalue) to (now() - interval '2 days')`)
			cleanUp := func(want int) {
				t.Helper()
				o.run("cleanup", "--retention-published", "24h")
				if rows := query[int](o, `select count(*)::int from outbox_events where aggregate_id = 'attached'`); rows != want {
					t.Fatalf("cleanup has left %d imported rows, want %d", rows, want)
				}
			}
			cleanUp(1)
			if stopped {
				r = o.start("--poll-interval", "1s")
			}
			o.wantGapOf(r, "public.import")
			cleanUp(1)
			o.must("replay", "--from", "300h", "--to", "48h")
			o.must("recover", "--give-up", "replayed")
			r.awaitReady()
			r.stop()
			r = o.start("--poll-interval", "1s")
			o.insertMany("order", 4, 1, 1)
			r.awaitPublished(1)
			r.awaitReady()
			cleanUp(0)
			r.stop()
		})
	}
}
