package connectorconfig

import (
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
)

// snapshotRules are about the rows that are there before the stream.
func snapshotRules() []rule {
	const one = "walpost reads an outbox snapshot over one connection, in insertion order"
	const never = "only an incremental snapshot uses it, and walpost does not support signals"
	return []rule{
		{key: "snapshot.mode", def: "initial", show: true, decide: decideSnapshotMode},
		{key: "snapshot.mode.configuration.based.*", decide: func(r *reading, _ *setting) verdict {
			if r.is("snapshot.mode", "initial", "configuration_based") {
				return same("a part of snapshot.mode=configuration_based")
			}
			return ignored("applies to snapshot.mode=configuration_based")
		}},
		{key: "snapshot.mode.custom.name", decide: ignore("applies to snapshot.mode=custom")},
		{key: "snapshot.select.statement.overrides", decide: decideSnapshotSelects},
		{key: "snapshot.select.statement.overrides.*", decide: decideSnapshotSelect},
		{key: "snapshot.include.collection.list", decide: decideSnapshotTables},
		{key: "snapshot.query.mode", decide: refuseUnless([]string{"select_all"}, "walpost cannot run a Java class that builds the query", "remove it")},
		{key: "snapshot.query.mode.custom.name", decide: ignore("applies to snapshot.query.mode=custom")},
		{key: "snapshot.locking.mode", decide: func(_ *reading, s *setting) verdict {
			if strings.EqualFold(strings.TrimSpace(s.value), "none") {
				return moot("no table is locked")
			}
			return ignored("no table is locked: the slot's snapshot separates existing rows from later changes")
		}},
		{key: "snapshot.locking.mode.custom.name", decide: ignore("no table is locked")},
		{key: "snapshot.isolation.mode", decide: ignore("the slot's snapshot separates existing rows from later changes")},
		{key: "snapshot.lock.timeout.ms", decide: ignore("no table is locked")},
		{key: "snapshot.fetch.size", decide: ignore("memory is bounded by relay.in_flight_bytes")},
		{key: "snapshot.max.threads", decide: ignore(one)},
		{key: "snapshot.max.threads.multiplier", decide: ignore(one)},
		{key: "snapshot.tables.order.by.row.count", decide: ignore(one)},
		{key: "snapshot.delay.ms", decide: ignore("walpost starts without a delay")},
		{key: "streaming.delay.ms", decide: ignore("walpost starts without a delay")},
		{key: "min.row.count.to.stream.results", decide: ignore(one)},
		{key: "incremental.snapshot.*", decide: ignore(never)},
		{key: "signal.data.collection", decide: func(r *reading, s *setting) verdict {
			for _, table := range splitList(s.value) {
				parts := strings.Split(table, ".") // the database may stand in front
				r.spec.SignalTables = append(r.spec.SignalTables, strings.Join(parts[max(0, len(parts)-2):], "."))
			}
			if len(r.spec.SignalTables) == 0 {
				return moot("no signals are configured")
			}
			return noSignals
		}},
		{key: "signal.enabled.channels", decide: func(_ *reading, s *setting) verdict {
			if v := strings.ToLower(strings.TrimSpace(s.value)); v == "" || v == "source" {
				return ignored("signals come only from signal.data.collection")
			}
			return noSignals
		}},
		{key: "signal.data.collection.validation.enabled", decide: ignore(never)},
		{key: "signal.kafka.*", decide: ignore(never)},
		{key: "signal.file", decide: ignore(never)},
		{key: "signal.poll.interval.ms", decide: ignore(never)},
		{key: "signal.consumer.*", decide: ignore(never)},
		{key: "read.only", decide: ignore(never)},
	}
}

// noSignals: what they ask for are mostly incremental snapshots.
var noSignals = differs(Honoured, "a signal has no effect", "Debezium takes an incremental snapshot when a signal requests one",
	problem.Do("use %q to publish rows again", walpost.Replay))

// decideSnapshotSelects reads the list of the tables that have a query of their own.
func decideSnapshotSelects(r *reading, s *setting) verdict {
	for table := range strings.SplitSeq(s.value, ",") {
		table = strings.TrimSpace(table)
		if table == "" {
			continue
		}
		query, ok := r.connector.get(s.key + "." + table)
		if !ok {
			return ignored("the value contains no " + s.written + "." + table + ", so all rows of the table are read, as in Debezium")
		}
		if r.spec.SnapshotSelects == nil {
			r.spec.SnapshotSelects = map[string]string{}
		}
		parts := strings.Split(table, ".") // the database may stand in front
		r.spec.SnapshotSelects[strings.Join(parts[max(0, len(parts)-2):], ".")] = strings.TrimRight(query, "; \t\r\n")
	}
	return same("selects and orders the rows of the initial snapshot; later rows are streamed unfiltered")
}

func decideSnapshotSelect(r *reading, s *setting) verdict {
	list, _ := r.connector.get("snapshot.select.statement.overrides")
	for table := range strings.SplitSeq(list, ",") {
		if strings.HasSuffix(s.key, ".overrides."+strings.TrimSpace(table)) {
			return same("snapshot query for this table")
		}
	}
	return ignored("the table is not in snapshot.select.statement.overrides")
}

func decideSnapshotMode(r *reading, s *setting) verdict {
	mode := strings.ToLower(strings.TrimSpace(s.value))
	if slices.Contains([]string{"initial", "no_data", "initial_only", "always", "when_needed"}, mode) {
		r.spec.SnapshotMode = mode
	}
	switch mode {
	case "initial":
		return same("publishes existing rows if nothing has been published yet, then streams")
	case "no_data":
		return same("streams from the slot's position, without a snapshot")
	case "never":
		r.spec.SnapshotMode = "no_data"
		if r.version.atLeast(3, 3) {
			return noted("streams without a snapshot, as no_data does", "Debezium accepts this value only up to 3.2")
		}
		return same("streams without a snapshot")
	case "initial_only":
		return same("publishes the table's existing rows, then stops")
	case "always":
		r.over("postgres.on_lost_slot", config.LostSlotRecover, s)
		return same("publishes the table's existing rows at every start, then streams; recreates a lost slot and backfills its gap")
	case "when_needed":
		r.over("postgres.on_lost_slot", config.LostSlotRecover, s)
		return same("publishes existing rows if nothing has been published yet, then streams; recreates a lost slot and backfills its gap")
	case "exported":
		if !r.version.atLeast(2, 0) {
			r.spec.SnapshotMode = "initial"
			return same("same as initial, which replaced it")
		}
		return refused("Debezium no longer accepts this value", "use initial, which does the same")
	case "configuration_based":
		return r.configuredSnapshot()
	case "custom":
		return refused("walpost cannot run a Java class that takes the snapshot", "choose one of initial, no_data, initial_only, always, when_needed")
	default:
		return malformed(s, "use one of initial, no_data, initial_only, always, when_needed")
	}
}

// besideSnapshot says that the first snapshot has the outbox tables only. The router's predicate leaves others
// out: these, or tables that are known where walpost runs.
func (r *reading) besideSnapshot(tables []string) {
	if !slices.Contains([]string{"initial", "initial_only", "always", "when_needed"}, r.spec.SnapshotMode) {
		return
	}
	if list := r.spec.SnapshotInclude; len(list) > 0 && len(tables) > 0 {
		if tables = slices.DeleteFunc(slices.Clone(tables), func(table string) bool { return !matchesAny(list, table) }); len(tables) == 0 {
			return
		}
	}
	others := "of " + strings.Join(tables, ", ")
	if len(tables) == 0 {
		others = "of any captured tables that the router's predicate excludes"
	}
	s := r.connector.byKey["snapshot.mode"]
	if s == nil {
		s = &setting{written: r.writtenAs("snapshot.mode"), origin: "default"}
	}
	r.revise(s, differs(Honoured, "a snapshot includes only outbox tables, and is refused if it would omit rows", "Debezium also publishes the rows "+others,
		"if consumers need these rows, let Debezium finish its snapshot before walpost takes over; otherwise set snapshot.include.collection.list to the outbox tables"))
}

// configuredSnapshot is the mode that the parts of configuration_based make, which are off
// unless they are set.
func (r *reading) configuredSnapshot() verdict {
	on := func(part string) bool { return r.is("snapshot.mode.configuration.based."+part, "false", "true") }
	switch rows, stream := on("snapshot.data"), on("start.stream"); {
	case rows && stream:
		r.spec.SnapshotMode = "initial"
	case stream:
		r.spec.SnapshotMode = "no_data"
	case rows:
		r.spec.SnapshotMode = "initial_only"
	default:
		return refused("it neither reads rows nor streams, so no event would be published", "set snapshot.mode.configuration.based.start.stream=true")
	}
	return same("equivalent to " + r.spec.SnapshotMode + ", according to its options")
}

// HintOfSnapshotTables is for a list that leaves out an outbox table.
const HintOfSnapshotTables = "remove it: the rows of all outbox tables are then published, unless Debezium has finished its snapshot"

// decideSnapshotTables takes a list with all outbox tables in it. Which captured tables are no outbox may
// be known at the start only.
func decideSnapshotTables(r *reading, s *setting) verdict {
	if slices.Contains([]string{"no_data", "never"}, strings.ToLower(r.value("snapshot.mode", "initial"))) {
		return ignored("there is no snapshot")
	}
	patterns, bad := r.patterns(s)
	if bad != nil {
		return *bad
	}
	tables := literalTables(splitPatterns(r.value("table.include.list", "")))
	left := slices.DeleteFunc(slices.Clone(tables), func(table string) bool { return matchesAny(patterns, table) })
	switch {
	case len(patterns) == 0, len(tables) > 0 && len(left) == 0:
		return moot("same as the captured tables")
	case len(tables) > 0 && len(left) == len(tables):
		return refused("it excludes every captured table, but walpost's snapshot includes all outbox tables", HintOfSnapshotTables)
	}
	r.spec.SnapshotInclude = patterns
	return same("tables to snapshot; walpost starts only if they include all outbox tables")
}
