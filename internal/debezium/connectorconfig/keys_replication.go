package connectorconfig

import (
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/lazyregexp"
)

var slotForm = lazyregexp.New(`^[a-z0-9_]{1,63}$`)

// replicationRules are about slot, publication and confirmation.
func replicationRules() []rule {
	return []rule{
		{key: "plugin.name", show: true, own: true, decide: decidePlugin},
		{key: "slot.name", def: "debezium", show: true, own: true, decide: func(r *reading, s *setting) verdict {
			v := strings.TrimSpace(s.value)
			if !slotForm.MatchString(v) {
				return malformed(s, "use a-z, 0-9 and _, at most 63 of them")
			}
			r.spec.SlotName = v
			r.over("postgres.slot", v, s)
			return same("the slot, which is taken over as it is")
		}},
		{key: "slot.drop.on.stop", def: "false", decide: boolean("drops the slot on a clean stop", "keeps the slot when it stops", func(r *reading, v bool) { r.spec.SlotDropOnStop = v })},
		{key: "slot.failover", def: "false", decide: boolean("a slot that is made gets FAILOVER on PostgreSQL 17 and later", "a slot that is made gets no FAILOVER", func(r *reading, v bool) { r.spec.SlotFailover = v })},
		{key: "slot.stream.params", decide: refuseUnless([]string{""}, "walpost sets the parameters of the stream itself", "remove it")},
		{key: "slot.max.retries", decide: retries(number(0, "", func(r *reading, v int) { r.spec.SlotRetries = v }))},
		{key: "slot.retry.delay.ms", decide: retries(millis("", func(r *reading, v time.Duration) { r.spec.SlotRetryDelay = v }))},
		{key: "replica.identity.autoset.values", decide: func(_ *reading, s *setting) verdict {
			if strings.TrimSpace(s.value) == "" {
				return moot("nothing to set")
			}
			return differs(Ignored, "walpost alters no table", "Debezium alters the tables at every start",
				"an outbox needs no other replica identity than its own; set it with alter table … replica identity if it was made anew")
		}},
		{key: "publication.name", def: "dbz_publication", show: true, own: true, decide: func(r *reading, s *setting) verdict {
			v := strings.TrimSpace(s.value)
			if v == "" || len(v) > 63 {
				return malformed(s, "write the publication's name, at most 63 bytes")
			}
			r.spec.PublicationName = v
			r.over("postgres.publication", v, s)
			if v != strings.ToLower(v) {
				return noted("the publication, by this very name", "Debezium looks for this name, and makes one in lower case")
			}
			return same("the publication")
		}},
		{key: "publication.autocreate.mode", def: "all_tables", decide: decideAutocreate},
		{key: "publish.via.partition.root", def: "false", decide: boolean("a publication that is made has the changes of partitions under the name of their root", "a publication that is made has the changes of partitions under their own names", func(r *reading, v bool) { r.spec.PublishViaRoot = v })},
		{key: "status.update.interval.ms", def: "10000", own: true, decide: decideStatusInterval},
		{key: "xmin.fetch.interval.ms", decide: func(r *reading, s *setting) verdict {
			v, hint := parseMillis(s)
			switch {
			case hint != "":
				return malformed(s, hint)
			case v > 0 && r.predicateSet():
				return differs(Ignored, "source.xmin is null in changes of tables beside the outbox", "Debezium has the xmin of the slot there", "")
			}
			return ignored("no event has it")
		}},
		{key: "lsn.flush.mode", def: "connector", decide: decideFlushMode},
		{key: "flush.lsn.source", decide: func(r *reading, s *setting) verdict {
			v, hint := parseBool(s)
			if hint != "" {
				return malformed(s, hint)
			}
			if r.set("lsn.flush.mode") {
				return ignored("lsn.flush.mode is set, and counts")
			}
			if r.spec.FlushManual = !v; !v {
				return noted(manualDoes, "")
			}
			return same(flushDoes)
		}},
		{key: "lsn.flush.timeout.*", decide: ignore("a confirmation does not block")},
		{key: "offset.mismatch.strategy", decide: ignore("the position is the slot's own, so there is no other to disagree with it")},
		{key: "log.position.check.enable", decide: ignore("walpost always checks that the slot still has the WAL it needs")},
		{key: "skipped.operations", def: "t", decide: decideSkipped},
		{key: "skip.messages.without.change", decide: boolean("an update that changes nothing makes no record, where the table's replica identity is full",
			"an update that changes nothing is like any other", func(r *reading, v bool) { r.spec.Router.SkipUnchanged = v })},
	}
}

const (
	flushDoes  = "confirms when Kafka has acknowledged, at once and up to the last transaction"
	manualDoes = "confirms nothing: the slot keeps its WAL until you advance it"
)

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
		return malformed(s, "write pgoutput")
	case strings.HasPrefix(v, "wal2json") && r.version.atLeast(2, 0):
		return refused("Debezium "+r.version.String()+" does not have wal2json any more", "write pgoutput")
	}
	return differs(Honoured, "reads with pgoutput, which every PostgreSQL has", "Debezium reads with "+v,
		`a slot of another plugin cannot be read: "walpost debezium takeover --plan" shows how a new one goes on without a gap`)
}

// retries notes that walpost does not give up.
func retries(parse decide) decide {
	return func(r *reading, s *setting) verdict {
		if v := parse(r, s); v.severity == SeverityRefused {
			return v
		}
		return ignored("walpost goes on trying, with growing pauses, until it is stopped")
	}
}

func decideAutocreate(r *reading, s *setting) verdict {
	modes := []string{"disabled", "all_tables", "filtered", "no_tables"}
	v := oneOf(modes, "", func(r *reading, v string) { r.spec.PublicationAutocreate = v })(r, s)
	if v.severity == SeverityRefused {
		return v
	}
	switch r.spec.PublicationAutocreate {
	case "disabled":
		return same("a missing publication is an error")
	case "filtered":
		return noted("a missing publication is made for the outbox tables, and a missing table is added",
			"Debezium would take a table that is no longer selected out of it")
	case "no_tables":
		return noted("a missing publication is an error", "Debezium makes an empty one, and publishes nothing")
	default:
		return noted("a missing publication is made for the outbox tables", "Debezium makes it FOR ALL TABLES, which needs a superuser")
	}
}

func decideStatusInterval(r *reading, s *setting) verdict {
	d, hint := parseMillis(s)
	if hint != "" || d == 0 {
		return malformed(s, "write a number of milliseconds, more than 0")
	}
	const longest = 10 * time.Second
	r.spec.StatusInterval = min(d, longest)
	if s.set {
		r.over("postgres.status_interval", r.spec.StatusInterval.String(), s)
	}
	if d > longest {
		return ignored("walpost reports at least every 10 s, so that the server never takes it for dead")
	}
	return same("time between two status reports to the server")
}

func decideFlushMode(r *reading, s *setting) verdict {
	switch v := strings.ToLower(strings.TrimSpace(s.value)); v {
	case "connector":
		return same(flushDoes)
	case "manual":
		r.spec.FlushManual = true
		return noted(manualDoes, "")
	case "connector_and_driver":
		return noted(flushDoes+"; an idle slot moves on with the server's keep-alives, as always with walpost",
			"Debezium then turns on heartbeats of 10 minutes if there are none, and so does walpost")
	default:
		return malformed(s, "write one of connector, manual, connector_and_driver")
	}
}

func decideSkipped(r *reading, s *setting) verdict {
	list := splitList(strings.ToLower(s.value))
	for _, op := range list {
		if !slices.Contains([]string{"c", "u", "d", "t", "r", "none"}, op) {
			return malformed(s, "write a list of c, u, d, t, r, or none")
		}
	}
	if slices.Contains(list, "none") && len(list) > 1 {
		return malformed(s, "none stands alone")
	}
	r.spec.SkippedOperations, r.spec.HasSkipped = strings.Join(list, ","), s.set && r.version.atLeast(3, 6)
	switch {
	case slices.Contains(list, "c"):
		return refused("c skips inserts, so that no event would be published", "remove c from the list")
	case slices.Contains(list, "r") && !slices.Contains([]string{"no_data", "never"}, strings.ToLower(r.value("snapshot.mode", "initial"))):
		return refused("r skips the rows of a snapshot, which snapshot.mode asks for", "remove r, or set snapshot.mode=no_data")
	case !slices.Contains(list, "t") && r.predicateSet():
		return differs(Honoured, "updates and deletes as listed; a TRUNCATE makes no record", "Debezium publishes a TRUNCATE of a table beside the outbox",
			"have consumers learn of it in another way")
	case !slices.Contains(list, "t"):
		return noted("updates and deletes as listed; a TRUNCATE makes no record", "a TRUNCATE of the outbox would stop Debezium's task")
	default:
		return same("a row that is updated or deleted makes no record, unless an update changes the primary key and u is not skipped")
	}
}
