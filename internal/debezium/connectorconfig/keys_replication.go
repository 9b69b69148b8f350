package connectorconfig

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

var slotForm = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

// replicationRules are about slot, publication and confirmation.
func replicationRules() []rule {
	return []rule{
		{key: "plugin.name", show: true, own: true, decide: decidePlugin},
		{key: "slot.name", def: "debezium", show: true, own: true, decide: func(r *reading, s *setting) verdict {
			v := strings.TrimSpace(s.value)
			if !slotForm.MatchString(v) {
				return malformed(s, "use at most 63 characters from a-z, 0-9 and _")
			}
			r.spec.SlotName = v
			r.over("postgres.slot", v, s)
			return same("replication slot, which walpost takes over unchanged")
		}},
		{key: "slot.drop.on.stop", def: "false", decide: withValue(parseBool, decideDropOnStop)},
		{key: "slot.failover", def: "false", decide: boolean("a new slot is created with FAILOVER on PostgreSQL 17 and later", "a new slot is created without FAILOVER", func(r *reading, v bool) { r.spec.SlotFailover = v })},
		{key: "slot.stream.params", decide: refuseUnless([]string{""}, "walpost sets the parameters of the stream itself", "remove it")},
		{key: "slot.max.retries", decide: retries(number("", func(*reading, int) {}))},
		{key: "slot.retry.delay.ms", decide: retries(millis("", func(*reading, time.Duration) {}))},
		{key: "replica.identity.autoset.values", decide: func(_ *reading, s *setting) verdict {
			if strings.TrimSpace(s.value) == "" {
				return moot("nothing to set")
			}
			return differs(Ignored, "walpost does not alter the replica identity", "Debezium alters the tables at every start",
				"an outbox needs no special replica identity; if the table is recreated, set it with alter table … replica identity")
		}},
		{key: "publication.name", def: "dbz_publication", show: true, own: true, decide: func(r *reading, s *setting) verdict {
			v := strings.TrimSpace(s.value)
			if v == "" || len(v) > 63 {
				return malformed(s, "use the publication's name, at most 63 bytes")
			}
			r.spec.PublicationName = v
			r.over("postgres.publication", v, s)
			if v != strings.ToLower(v) {
				return noted("publication name, with its case preserved", "Debezium looks up this name, but creates the publication in lower case")
			}
			if !s.set && r.is("publication.autocreate.mode", "all_tables", "all_tables") {
				return noted("if neither this publication nor the slot exists, walpost creates and then uses walpost_<slot>",
					"Debezium always uses this name, so set publication.name before you hand that slot to Debezium")
			}
			return same("the publication")
		}},
		{key: "publication.autocreate.mode", def: "all_tables", decide: decideAutocreate},
		{key: "publish.via.partition.root", def: "false", decide: boolean("a new publication reports changes to partitions under the root table's name", "a new publication reports changes to partitions under their own names", func(r *reading, v bool) { r.spec.PublishViaRoot = v })},
		{key: "status.update.interval.ms", def: "10000", own: true, decide: decideStatusInterval},
		{key: "xmin.fetch.interval.ms", decide: withValue(parseMillis, func(r *reading, _ *setting, v time.Duration) verdict {
			if v > 0 && r.predicateSet() {
				return differs(Ignored, "source.xmin is null in changes of non-outbox tables", "Debezium sets it to the slot's xmin", "")
			}
			return ignored("outbox events do not include xmin")
		})},
		{key: "lsn.flush.mode", def: "connector", decide: decideFlushMode},
		{key: "flush.lsn.source", decide: withValue(parseBool, func(r *reading, _ *setting, v bool) verdict {
			if r.set("lsn.flush.mode") {
				return ignored("overridden by lsn.flush.mode")
			}
			if r.spec.FlushManual = !v; !v {
				return noted(manualDoes, "")
			}
			return same(flushDoes)
		})},
		{key: "lsn.flush.timeout.*", decide: ignore("confirming an LSN does not block")},
		{key: "offset.mismatch.strategy", decide: ignore("walpost uses the slot's position, so there is no offset to mismatch")},
		{key: "log.position.check.enable", decide: ignore("walpost always checks that the slot still has the WAL it needs")},
		{key: "skipped.operations", def: "t", decide: decideSkipped},
		{key: "skip.messages.without.change", decide: boolean("an update that changes nothing produces no record if the table's replica identity is full",
			"an update that changes nothing is treated like any other update", func(r *reading, v bool) { r.spec.Router.SkipUnchanged = v })},
	}
}

const (
	flushDoes  = "confirms each transaction's LSN as soon as Kafka has acknowledged it"
	manualDoes = "confirms no LSN: the slot retains WAL until you advance it"
)

// decideDropOnStop keeps the slot, because events that are committed without one would be lost.
func decideDropOnStop(r *reading, _ *setting, drops bool) verdict {
	r.spec.SlotDropOnStop = drops
	if !drops {
		return same("keeps the slot on shutdown")
	}
	return differs(Ignored, "walpost keeps the slot on shutdown, and it retains WAL", "Debezium drops it, and misses the events until its next start",
		problem.If("you stop the relay for good", "run %q", walpost.SlotDropWhy))
}

// decidePlugin: every PostgreSQL has pgoutput, and no record shows which plugin
// its row came through.
func decidePlugin(r *reading, s *setting) verdict {
	v := strings.ToLower(strings.TrimSpace(s.value))
	switch {
	case v == "pgoutput":
		return same("pgoutput")
	case !s.set:
		v = "decoderbufs, its default"
	case !slices.Contains([]string{"decoderbufs", "wal2json", "wal2json_rds", "wal2json_streaming", "wal2json_rds_streaming"}, v):
		return malformed(s, "use pgoutput")
	case strings.HasPrefix(v, "wal2json") && r.version.atLeast(2, 0):
		return refused("Debezium "+r.version.String()+" no longer supports wal2json", "use pgoutput")
	}
	return differs(Honoured, "reads with pgoutput, which is built into PostgreSQL", "Debezium reads with "+v,
		fmt.Sprintf("walpost cannot read a slot of another plugin: %q shows how to switch to a new slot without a gap", walpost.TakeoverPlan))
}

// retries notes that walpost does not give up.
func retries(parse decide) decide {
	return func(r *reading, s *setting) verdict {
		if v := parse(r, s); v.severity == SeverityRefused {
			return v
		}
		return ignored("walpost retries indefinitely with backoff")
	}
}

// existingPublicationHint is for a first start with a DBA's publication, which the relay cannot distinguish from a lost slot.
var existingPublicationHint = problem.If("the publication exists but the slot does not", "first run %q", walpost.InitDebezium).
	Then("add --checkpoint=false if the role lacks CREATE on the database").String()

func decideAutocreate(r *reading, s *setting) verdict {
	modes := []string{"disabled", "all_tables", "filtered", "no_tables"}
	v := oneOf(modes, "", func(r *reading, v string) { r.spec.PublicationAutocreate = v })(r, s)
	if v.severity == SeverityRefused {
		return v
	}
	switch r.spec.PublicationAutocreate {
	case "disabled":
		return advised("a missing publication is an error", "", existingPublicationHint)
	case "filtered":
		return advised("a missing publication is created for the outbox tables, and a missing table is added",
			"Debezium also removes tables that are no longer selected", existingPublicationHint)
	case "no_tables":
		return advised("a missing publication is an error", "Debezium creates an empty publication and publishes nothing", existingPublicationHint)
	default:
		return advised("a missing publication is created for inserts into all tables, or for the selected tables if the role or the records require that",
			"Debezium creates it for all tables and operations, which needs a superuser", existingPublicationHint)
	}
}

func decideStatusInterval(r *reading, s *setting) verdict {
	d, hint := parseMillis(s)
	if hint != "" || d == 0 {
		return malformed(s, "use a positive number of milliseconds")
	}
	const longest = 10 * time.Second
	r.spec.StatusInterval = min(d, longest)
	if s.set {
		r.over("postgres.status_interval", r.spec.StatusInterval.String(), s)
	}
	if d > longest {
		return ignored("walpost sends a status update at least every 10 s to prevent a replication timeout")
	}
	return same("interval between status updates to the server")
}

func decideFlushMode(r *reading, s *setting) verdict {
	switch v := strings.ToLower(strings.TrimSpace(s.value)); v {
	case "connector":
		return same(flushDoes)
	case "manual":
		r.spec.FlushManual = true
		return noted(manualDoes, "")
	case "connector_and_driver":
		return noted(flushDoes+"; walpost always advances an idle slot on the server's keep-alives",
			"if heartbeats are off, both Debezium and walpost enable them with a 10-minute interval")
	default:
		return malformed(s, "use one of connector, manual, connector_and_driver")
	}
}

func decideSkipped(r *reading, s *setting) verdict {
	list := splitList(strings.ToLower(s.value))
	for _, op := range list {
		if !slices.Contains([]string{"c", "u", "d", "t", "r", "none"}, op) {
			return malformed(s, "use a list of c, u, d, t, r, or none")
		}
	}
	if slices.Contains(list, "none") && len(list) > 1 {
		return malformed(s, "do not combine none with other values")
	}
	r.spec.SkippedOperations, r.spec.HasSkipped = strings.Join(list, ","), s.set && r.version.atLeast(3, 6)
	switch {
	case slices.Contains(list, "c"):
		return refused("c skips inserts, so no event would be published", "remove c from the list")
	case slices.Contains(list, "r") && !slices.Contains([]string{"no_data", "never"}, strings.ToLower(r.value("snapshot.mode", "initial"))):
		return refused("r skips the snapshot rows that snapshot.mode requests", "remove r, or set snapshot.mode=no_data")
	case !slices.Contains(list, "t") && r.predicateSet():
		return differs(Honoured, "skips updates and deletes as listed; a TRUNCATE produces no record", "Debezium publishes a TRUNCATE of a non-outbox table",
			"notify consumers of a TRUNCATE in another way")
	case !slices.Contains(list, "t"):
		return noted("skips updates and deletes as listed; a TRUNCATE produces no record", "a TRUNCATE of the outbox would stop Debezium's task")
	default:
		return same("a row that is updated or deleted produces no record, unless an update changes the primary key and u is not skipped")
	}
}
