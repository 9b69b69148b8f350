package checkpoint

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// namesakesSQL lists the tables that may have had an outbox's name during the gap g, if tables were swapped. They
// have the columns of one of the gap's tables, got their current name since the gap began (a rename rewrites the row
// type), and no relay has read them.
var namesakesSQL = `array(
  select format('%I.%I', n.nspname, c.relname) from pg_class c join pg_namespace n on n.oid = c.relnamespace
   where (` + stored.IsCursorSQL("g.slot") + ` and g.reason = 'publication_changed' or exists (select from ` + gapTables + ` t where t.replaced))
     and c.relkind in ('r', 'p') and not c.relispartition and c.relpersistence <> 't'
     and exists (select from pg_type y where y.oid = c.reltype and (g.published_before is null or ` + pg.WrittenSince("g.published_before") + `))
     and c.oid not in (select t.oid from ` + stored.TablesSQL("g.tables || (select k.tables from walpost.checkpoint k where k.slot = g.slot)") + ` t where t.oid <> 0)
     and ` + columnsOf("c.oid") + ` in (select ` + columnsOf("t.oid") + ` from ` + gapTables + ` t where t.oid <> 0)
   order by c.oid)`

func columnsOf(oid string) string {
	return `array(select attname from pg_attribute where attrelid = ` + oid + ` and attnum > 0 and not attisdropped order by attname)`
}

// polledHint is how an operator fills a gap of a relay that polls.
func (g Gap) polledHint() string {
	// What Kafka lacks was published at any time before. The time at which that was noticed says nothing about it.
	anyAge := stored.KindOf(g.Reason).WasPublished
	var hint string
	switch {
	case g.Marks.Column != "":
		hint = g.Marks.hint(g.Reason, anyAge)
	case anyAge:
		hint = `"walpost replay --in-topic ` + g.lackingTopics() + `" publishes again all that the table has of these topics`
	default:
		hint = `"walpost replay --from TIME" publishes again what was written since TIME: take one before the first event that is missing`
	}
	if anyAge {
		hint = "events of any age may be missing: " + hint
	} else if !g.NotedAt.IsZero() {
		hint += "; the gap was noted at " + g.NotedAt.UTC().Format(time.RFC3339) + ", and began before"
	}
	if g.Reason == CheckpointMissing {
		hint += ", as early as the oldest event in quarantine"
	}
	if g.Reason == AnotherKafka {
		hint = "if this is not the cluster that you mean, correct kafka.brokers and restart the relay; if it is, " + hint
	}
	hint += ". These events come behind newer ones of their aggregates"
	return hint + ". " + g.check() + `. Then close the gap: "walpost recover --source poll --give-up REASON` + g.gapFlag() + `"`
}

// check says how an operator finds out that nothing is missing any more. "walpost verify" is no proof for rows that it cannot read.
// A gap that is not written yet does not know of such rows, and none knows of all.
func (g Gap) check() string {
	const compare = "compare with what the application knows, and let it write again what is missing"
	switch {
	case len(g.Replaced) > 0:
		return "No command of walpost reads the other table that had the name: copy its rows into the outbox, without the columns that the server fills. If it is gone, " + compare
	case len(g.Others) > 0:
		return "No command of walpost reads " + strings.Join(g.Others, ", ") + ": if events were written there, copy the rows into the outbox, without the columns that the server fills. If a table is gone, " + compare
	case g.Unseen() != "":
		return "No command of walpost can publish the rows of a table that is gone, or tell whether they are in Kafka: " + compare
	case g.Marks.Column != "": // verify cannot read rows with marks
		return "If rows of the gap were deleted, or their table was dropped, " + compare
	}
	return `"walpost verify --settle 0s" must find no event missing, but it sees only the rows that the outbox still has. ` +
		"It does not find a row missing that is older than what its topic keeps. " +
		"If rows of the gap were deleted, or were in a table or database that it does not read, " + compare
}

// Unseen tells of events of a polled gap that neither "walpost replay" nor "walpost verify" can read; empty: none are known.
func (g Gap) Unseen() string {
	var list []string
	tell := func(format string, tables []string) {
		if g.Polled && len(tables) > 0 {
			list = append(list, fmt.Sprintf(format, strings.Join(slices.Compact(slices.Sorted(slices.Values(tables))), ", ")))
		}
	}
	tell("what was written to another table while that had the name %s is not in the outbox", g.Replaced)
	tell("%s may have had the name of the outbox for a while, and was not read", g.Others)
	if !g.FromDump() { // there each table has another OID
		tell("what waited in %s when it was dropped is missing", g.Dropped)
		tell("%s is younger than the gap, and another table may have had its name before", g.Younger)
	}
	return strings.Join(list, "; ")
}

// lackingTopics is the value of --in-topic for the topics that lack records.
func (g Gap) lackingTopics() string {
	var topics []string
	if g.Reason == KafkaLost { // a gap that was read has them in Offsets
		for _, p := range slices.AppendSeq(slices.Collect(maps.Keys(g.Lost)), maps.Keys(g.Offsets)) {
			topics = append(topics, p.Topic)
		}
	}
	slices.Sort(topics)
	// The names come from a table, and the operator gives them to a shell. A hint has room for some of them.
	list := strings.Join(slices.Compact(topics), ",")
	if len(list) > 500 || strings.Trim(list, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-,") != "" {
		list = ""
	}
	return cmp.Or(list, "'*'")
}

// hint is how the relay publishes what is missing. "walpost replay" cannot: a mark changes the row, and nothing tells when it was written.
func (m Marks) hint(reason string, anyAge bool) string {
	if reason == PublicationChanged {
		return fmt.Sprintf("insert into %s the rows of the old table whose %s is null: the relay publishes them", m.Table, m.Column)
	}
	take := "take one before the first event that is missing"
	if anyAge {
		take = "take -infinity, which means all rows"
	}
	return fmt.Sprintf("restart the relay, so that it knows what was discarded in quarantine; then "+
		"update %s set %s = null where %[2]s >= 'TIME': the relay publishes again what it had published since TIME; %s",
		m.Table, m.Column, take)
}

// asNewRows says how an operator copies rows into a table that is polled. With its old tx or mark, a row counts as published.
func (g Gap) asNewRows() string {
	if !g.Polled {
		return ""
	}
	return ", but only if you insert them in their order and without two columns: " + cmp.Or(g.Marks.Column, "tx") + ", and the one that a sequence fills. " + g.check()
}
