package stored

import (
	"strings"
	"sync"
)

// Reword returns a gap's detail, problem or closed_because as an operator reads it. The result is never stored in
// walpost.gap. Names and commands in double quotes stay as they are.
func Reword(text string) string {
	if GapProblem(text).Published() {
		count, _, _ := strings.Cut(text, published)
		_, rest, _ := strings.Cut(text, " that it has")
		events := " events"
		if count == "1" {
			events = " event"
		}
		text = "the backfill published " + count + events + rest
	}
	parts := strings.Split(text, `"`)
	for i := 0; i < len(parts); i += 2 {
		parts[i] = shownPhrases().Replace(parts[i])
	}
	return strings.Join(parts, `"`)
}

// Proven joins a BackfillSummary and its proof in closed_because.
const Proven = ": those that were missing, and later ones of their aggregates; "

// shownPhrases pairs stored phrases with their shown form. Of two that begin alike, the longer comes first.
// A new sentence needs no entry: write it as it should be shown.
var shownPhrases = sync.OnceValue(func() *strings.Replacer {
	return strings.NewReplacer(
		// Results and proofs.
		"are left out, as --from has said)"+Proven, "were skipped by --from); the gap is closed: ",
		"are left out, as --from has said)", "were skipped by --from)",
		Proven, "; the gap is closed, and none of its events is missing: ",
		"the server has counted no deleted row", "PostgreSQL has counted no deleted row",
		"before the gap are there,", "before the gap are still in the outbox,",
		OnDeclaration, "retention.only_walpost_deletes declares that only walpost deletes outbox rows",

		// Hints.
		"nothing tells whether rows were deleted before they were published: ", "",
		"nothing tells whether all their rows were published: ", "",
		"compare with what the application knows, then ", "compare Kafka with the application's data, then close the gap with ",
		"publishes what of it was written since, and ", "publishes those written since TIME, and ",
		" counts what Kafka lacks", " counts the events that Kafka lacks",
		"to the topics of now", "to the current topics",
		"the stream may have brought its rows: look in Kafka first", "its rows may have been streamed: check Kafka first",
		"if nobody has published its rows, do it", "if its rows are unpublished, copy them",
		"name it there (", "add the table to the configuration (",
		"look yourself whether it has rows from since the gap began, which stops no events", "check whether the table has rows written since the gap began",
		" looks at all of them", " checks all its rows",
		"needs the right to read", "needs SELECT on",
		"restart walpost, and call ", "restart walpost, and run ",
		"nobody wants them", "they are not needed",

		// Doubts. Without its "; ", the whole of a doubt precedes the hint.
		"what is missing cannot be published", "the backfill failed",
		"what was deleted from it may be missing", "the table may have been truncated, so events may be missing",
		"what waited in ", "any event that was unpublished in ",
		"what was written to ", "any event written to ",
		"for a while is not among them", "for a while was not backfilled",
		"rows are not among them", "rows were not backfilled",
		"is younger than the gap", "was created after the gap began",
		"because that was in walpost's tables, too: they", "because the count was lost with walpost's tables: events",
		"one that is gone may", "a dropped one may",
		"rows from since the gap", "rows written since the gap",
		"; the relay could not look at its rows in time, or has no right to", ", and checking its rows timed out or was denied",
		"; the relay with ", ", and the relay with ",
		"; these rows are left out", ", so these rows are left out",
		"; and Kafka does not have all records any more", ", and Kafka has deleted records",

		// Causes.
		"nothing tells any more", "walpost can no longer determine",
		"nothing tells", "walpost cannot determine",
		"it could not be found out whether somebody has advanced the slot", "walpost could not determine whether the slot was advanced",
		"made anew", "recreated",
		"does not bring what waited for the old one", "skips the events that were pending for the old one",
		"a relay was at work last at", "a relay last ran at",
		"deleted and made again", "deleted and recreated",
		"written anew", "rewritten",
		"slot was made after", "slot was created after",
		"was made before, and is gone", "was dropped or lost",
		"was let go before it would have been lost", "was released before PostgreSQL would have invalidated it",
		"is further than any relay has confirmed it", "is ahead of the last position that a relay confirmed",
		"is the one of before", "is the original one",
		"did not come along", "was not migrated",
		"slot came along", "slot was migrated",
		"has taken the place of", "has replaced",
		"has another name now:", "was renamed to",
		"was taken out of publication", "was removed from publication",
		"rows are passed over", "rows are skipped",
		"the rows that waited then", "the rows that were pending then",
		"what was published until then is in", "earlier events are in",
	)
})
