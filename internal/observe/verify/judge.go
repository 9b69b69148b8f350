package verify

import (
	"slices"
	"time"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// verdict is the result of a judge function. These functions are pure, and the first case that applies wins.
type verdict struct {
	action           action
	kind             Kind   // for reportFinding
	what, by, reason string // for reportSettled
	why              Why    // for reportUnproven
	err              error  // for reportError
}

type action uint8

const (
	accept          action = iota // there is nothing to report
	reportFinding                 // the event is wrong
	reportSettled                 // the difference has a legitimate reason
	reportUnproven                // no evidence can decide
	reportError                   // the evidence exists, but Kafka withholds it
	searchFurther                 // the record may be in an unread period of the topic
	checkRetention                // Kafka may have removed the record
	checkCompaction               // a newer event of the key may have replaced it
	ledgerRecord                  // count it as the record of a deleted row
	ledgerDuplicate               // count it as a further record of a deleted row
)

func fault(kind Kind) verdict        { return verdict{action: reportFinding, kind: kind} }
func unproven(why Why) verdict       { return verdict{action: reportUnproven, why: why} }
func undetermined(err error) verdict { return verdict{action: reportError, err: err} }

func settled(what, by, reason string) verdict {
	return verdict{action: reportSettled, what: what, by: by, reason: reason}
}

// judgeRow decides on a row whose record is missing or differs.
func judgeRow(e *rowEvidence) verdict {
	d := e.decision
	replacementNotStored := !e.replaced && d.published() && d.by != ""
	switch {
	case e.vanished:
		return unproven(WhyGone)
	case e.kind == "", replacementNotStored:
		return settled("replaced", d.by, d.reason)
	case e.kind == Missing:
		return judgeMissing(e)
	case e.excluded() && e.kind != WrongTopic:
		return settled("excluded", "", "")
	case e.moreToRead && !e.rejected:
		return verdict{action: searchFurther}
	case e.kind == WrongTopic && !e.replaced && e.topicInfo.Compacted: // a replay must not overwrite a newer event
		return verdict{action: checkCompaction}
	}
	return fault(e.kind)
}

// judgeAttachedRow is judgeRow for Options.Partition. Every fault is Missing, and so is a record that Kafka may have
// removed: nothing shows that it ever had one. A record with the row's UUID and key counts even if its value differs,
// as it does after a change of the payload's type. Other ids may be those of other events.
func judgeAttachedRow(e *rowEvidence) verdict {
	if e.kind == Changed && isUUID([]byte(e.id)) {
		return verdict{action: accept}
	}
	switch v := judgeRow(e); v.action {
	case reportSettled, reportError, searchFurther:
		return v
	}
	return fault(Missing)
}

// judgeMissing is the part of judgeRow for a row without any record.
func judgeMissing(e *rowEvidence) verdict {
	switch d := e.decision; {
	case d.discarded():
		return settled("discarded", d.by, d.reason)
	case d.waiting():
		return settled("quarantined", "", "")
	case e.excluded():
		return settled("excluded", "", "")
	case e.unconfirmed:
		return fault(Pending)
	case e.topicInfo.Hidden:
		return undetermined(hiddenTopicError(e.topic))
	case e.moreToRead && !e.rejected:
		return verdict{action: searchFurther}
	case e.failsCondition && !e.dated():
		return unproven(WhyUntimed)
	case e.lastOfKey:
		return fault(Missing)
	}
	return verdict{action: checkRetention}
}

// excluded reports whether the snapshot left the row out. That applies only to rows that predate the relay, since the
// stream publishes newer ones whatever they contain. The time decides, because an update or a dump changes the transaction id.
func (e *rowEvidence) excluded() bool {
	return e.failsCondition && e.dated() && e.written.Before(*e.relayStart)
}

func (e *rowEvidence) dated() bool { return e.relayStart != nil && !e.written.IsZero() }

// judgeRetention distinguishes a record that Kafka has removed from one that it never had. A truncated partition alone
// proves nothing, because an operator can delete records too.
func judgeRetention(e *rowEvidence, r retentionEvidence) verdict {
	info := e.topicInfo
	mayExpire := info.Keeps > 0 || info.Bounded || info.Unknown != nil
	ageUnknown := e.timestamp.IsZero() && !r.knownRecent
	switch {
	case ageUnknown && r.truncated && mayExpire:
		return unproven(WhyUntimed)
	case r.mayPrecedeSpan(e.timestamp) && r.span.Cut && info.Unknown != nil:
		return undetermined(unknownRetentionError(e.topic, info.Unknown))
	case r.expired(e.timestamp, info):
		return settled("expired", "", "")
	case info.Compacted:
		return verdict{action: checkCompaction}
	}
	return fault(Missing)
}

// mayPrecedeSpan reports whether the partition has no record as old as the timestamp.
func (r retentionEvidence) mayPrecedeSpan(timestamp time.Time) bool {
	known := r.span != nil && !timestamp.IsZero()
	return known && (r.span.First.IsZero() || timestamp.Before(r.span.First))
}

// expired reports whether the topic's retention would have removed a record with the timestamp.
func (r retentionEvidence) expired(timestamp time.Time, info dedup.TopicInfo) bool {
	if r.span == nil || timestamp.IsZero() {
		return false
	}
	tooOld := info.Keeps > 0 && r.now.Sub(timestamp) > info.Keeps
	if r.span.Cut {
		removedForSize := info.Bounded && !r.span.First.IsZero() && timestamp.Before(r.span.First)
		return tooOld || removedForSize
	}
	// If the key's partition was added after the event, the record expired from another one.
	maybeAddedLater := r.span.Whole && r.mayPrecedeSpan(timestamp)
	return tooOld && maybeAddedLater && r.topicTruncated
}

// judgeRecord decides on a record that no row has taken.
func judgeRecord(e *recordEvidence) verdict {
	maybeAnotherProducer := e.sharedTopics && !e.is(duplicate) && !e.known()
	// Only the ledger can account for the deleted row of an event that was published from quarantine.
	releasedAndDeleted := !e.hasRow && len(e.decisions) > 0 && e.decisions[0].published()
	switch {
	case e.vanished:
		return settled("expired", "", "")
	case e.is(unloggedReplay) && maybeAnotherProducer:
		return verdict{action: accept}
	case e.is(unloggedReplay):
		return fault(UnknownReplay)
	case e.kafkaOnly:
		return settled("kafka_only", "", "")
	case e.is(duplicate):
		return judgeDuplicate(e)
	case e.mismatch() != "":
		return fault(e.mismatch())
	case releasedAndDeleted && e.hasLedgerLine:
		return verdict{action: ledgerRecord}
	case e.known():
		return verdict{action: accept}
	case e.maybeKafkaOnly:
		return settled("kafka_only", "", "")
	case e.hasLedgerLine: // its row may be among the deleted ones
		return verdict{action: ledgerRecord}
	}
	return fault(Unknown)
}

// judgeDuplicate is the part of judgeRecord for a further record of an event.
func judgeDuplicate(e *recordEvidence) verdict {
	maybeReusedID := e.mismatch() != "" && e.hour == 0 && e.ledgerCovers // a deleted row may have had the same id
	releasedHere := func(d decision) bool { return d.published() && d.topic == e.finding.Topic }
	switch {
	case !e.is(inWindow), maybeReusedID:
		return verdict{action: ledgerDuplicate}
	case e.mismatch() != "":
		return fault(e.mismatch())
	case e.gap > 0:
		return settled("repeated", "", "the gap of "+e.gapNoted.UTC().Format(time.DateTime)+" was filled")
	case slices.ContainsFunc(e.decisions, releasedHere):
		return settled("repeated", "", "they were published from quarantine")
	case e.ledgerCovers:
		return verdict{action: ledgerDuplicate}
	}
	return fault(Doubled)
}

// judgeLine decides on a line of the ledger that overlaps the window.
func judgeLine(l *ledgerLine, sharedTopics bool) verdict {
	tooFew := l.found.events < l.deleted.events
	switch {
	case l.contained && l.found == l.deleted, l.restored():
		return verdict{action: accept}
	case l.hour == 0 && (!l.contained || l.outside > 0):
		return unproven(WhyIDs)
	case sharedTopics && (l.hour == 0 || !tooFew): // some records may be from other producers
		return unproven(WhyShared)
	case tooFew:
		return verdict{action: checkRetention}
	}
	return fault(Unbalanced)
}

// judgeShortfall decides on a line of the ledger that has fewer records than deleted rows.
func judgeShortfall(e shortfallEvidence) verdict {
	switch {
	case e.hiddenTopic != "":
		return undetermined(hiddenTopicError(e.hiddenTopic))
	case e.maybeRemoved:
		return unproven(WhyRemoved)
	}
	return fault(Unbalanced)
}
