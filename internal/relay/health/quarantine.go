package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/sink"
)

// NotMappable is the quarantine reason of a row that makes no event.
const NotMappable = "not_mappable"

// mostTopics is how many topics with the same fault get a finding each. More share one.
const mostTopics = 3

// GapFirst is for events in quarantine while a gap is open.
const GapFirst = "first close the gap, unless the quarantine is full: the gap may contain older events of the same aggregates, which would otherwise arrive out of order"

// QuarantineGroup is the quarantined events with one reason in one topic, or in many.
type QuarantineGroup struct {
	checkpoint.QuarantineReason          // of the first topic, but with the count and age of all
	Topics                      []string // nil for a single topic
}

// GroupQuarantine merges the topics of each reason that has more than mostTopics. The largest group comes first.
func GroupQuarantine(reasons []checkpoint.QuarantineReason) (groups []QuarantineGroup) {
	topics := map[string][]string{}
	for _, r := range reasons {
		if r.Topic != "" {
			topics[r.Reason] = append(topics[r.Reason], r.Topic)
		}
	}
	for _, r := range reasons {
		i := slices.IndexFunc(groups, func(g QuarantineGroup) bool { return g.Reason == r.Reason && g.Topics != nil })
		switch {
		case r.Topic == "" || len(topics[r.Reason]) <= mostTopics:
			groups = append(groups, QuarantineGroup{QuarantineReason: r})
		case i < 0:
			groups = append(groups, QuarantineGroup{r, topics[r.Reason]})
		default:
			if groups[i].Events += r.Events; r.Oldest.Before(groups[i].Oldest) {
				groups[i].Oldest = r.Oldest
			}
		}
	}
	slices.SortStableFunc(groups, func(a, b QuarantineGroup) int { return cmp.Compare(b.Events, a.Events) })
	return groups
}

// QuarantineFindings returns a finding for each group. settings has the topics' present settings, as far as they are known.
func QuarantineFindings(q *checkpoint.QuarantineSummary, gaps []checkpoint.Gap, settings map[string]client.TopicSettings) (list []Finding) {
	if q == nil {
		return nil
	}
	more := q.Events - q.Behind
	for _, group := range GroupQuarantine(q.Reasons) {
		r := group.QuarantineReason
		more -= r.Events
		where := ""
		if r.Topic != "" {
			where = " for topic " + r.Topic
		}
		why, hint := ExplainReason(r)
		cause := cmp.Or(quarantineCause(r.Reason, r.Topic), r.Reason)
		fits := fitsNow(r, settings[r.Topic])
		if fits {
			cause = "topic " + r.Topic + " was too small for them, and awaits a retry"
			why = "they were larger than the topic allowed (" + r.Reason + ")"
			hint = `the topic's limit has been raised: run "` + retryCommand(r) + `"`
		}
		if group.Topics != nil {
			where = fmt.Sprintf(" for %d topics (%s)", len(group.Topics), FirstNames(group.Topics))
			cause = fmt.Sprintf("%d topics refuse them (%s)", len(group.Topics), r.Reason)
			hint = "for topic " + r.Topic + ": " + hint
			if r.Reason == sink.TopicMissing {
				cause = fmt.Sprintf("%d topics are missing", len(group.Topics))
				hint = unintendedTopics + ". Otherwise the events are published once their topics exist"
			}
			hint = `"walpost quarantine list --code ` + shell.Quote(r.Reason) + `" shows them; ` + hint
		}
		if len(gaps) > 0 && !r.WholeTopic { // a refill waits for a topic that takes nothing, so that is mended first
			hint = GapFirst + ". Then: " + hint
		}
		f := finding(Quarantined, fmt.Sprintf("%s%s quarantined since %s: %s", Plural(r.Events, "event"), where, r.Oldest.UTC().Format(time.RFC3339), why),
			hint+". Next retry: "+NextTry(r.Reason, r.RetryAt, r.WholeTopic))
		f.Since, f.Planned = r.Oldest, r.Reason == sink.Unavailable
		f.Cause = Plural(r.Events, "event") + " quarantined: " + cause
		if fits && len(gaps) == 0 && group.Topics == nil {
			f.run(retryCommand(r))
		} else if len(gaps) == 0 || r.WholeTopic {
			f.Role = quarantineRole(r.Reason)
		}
		list = append(list, f)
	}
	if q.Unlisted && more > 0 {
		list = append(list, finding(Quarantined, fmt.Sprintf("%d more events are quarantined for other reasons or topics", more),
			`"walpost quarantine list" shows them; `+unintendedTopics))
	}
	return list
}

const unintendedTopics = `if the topic names are unintended, correct the application, set topics.allow ` +
	`and see "Replacing and discarding" in docs/quarantine.md`

// fitsNow reports whether a topic's limit has reached the value that Remedy would advise.
func fitsNow(r checkpoint.QuarantineReason, topic client.TopicSettings) bool {
	limit := map[string]int64{sink.MessageTooLarge: topic.MaxMessageBytes, sink.RecordListTooLarge: topic.SegmentBytes}[r.Reason]
	return limit >= roomFor(r.Largest) && stored.QuarantineDetail(r.Detail).NotTried() == ""
}

// retryCommand publishes the events of one reason and topic.
func retryCommand(r checkpoint.QuarantineReason) string {
	retry := "walpost quarantine retry --code " + shell.Quote(r.Reason)
	if r.Topic == "" {
		return retry + " --without-topic"
	}
	return retry + " --in-topic " + shell.Quote(r.Topic)
}

// ExplainReason says why events are in quarantine now, and what to do.
func ExplainReason(r checkpoint.QuarantineReason) (why, hint string) {
	why, hint = Meaning(&r), Remedy(r)
	detail := stored.QuarantineDetail(r.Detail)
	if now := detail.NotTried(); now != "" && (r.Reason != sink.TopicMissing || !detail.TopicCreationFailed()) { // the first reason may be mended
		why, hint = "they cannot be sent now: "+oneLine(now.Cause()), now.Hint()+"; these events are then published automatically"
	}
	return why, hint
}

// NextTry says when a relay that streams tries events again by itself. at is zero where the quarantine has no time for them.
func NextTry(reason string, at time.Time, wholeTopic bool) string {
	switch {
	case at.Year() > 1:
		return at.UTC().Format(time.RFC3339)
	case reason == sink.Unavailable:
		return "within a minute"
	case reason == sink.RecordsLost:
		return `after "walpost recover"`
	case wholeTopic && reason == sink.TopicMissing:
		return "when the topic exists"
	case wholeTopic:
		return "within 5 minutes"
	}
	return "only on request"
}

// meanings are the reasons in words.
var meanings = map[string]string{
	sink.TopicMissing:       "the topic does not exist",
	sink.RecordsLost:        "Kafka has lost older records of the topic, which must be backfilled first",
	sink.MessageTooLarge:    "they are larger than the topic allows",
	sink.RecordListTooLarge: "they are larger than a segment of the topic",
	sink.RequestTooLarge:    "they are larger than the broker's request limit or kafka.max_request_bytes",
	sink.InvalidTimestamp:   "their timestamps are outside the range that the topic allows",
	sink.InvalidRecord:      "a compacted topic refuses events without a key",
	sink.TopicDenied:        "walpost's principal has no ACL to write to the topic",
	sink.NoSuchPartition:    "their partition does not exist",
	checkpoint.RowMissing:   "their payloads were left in the outbox table, and can no longer be found there",
	checkpoint.NewerInKafka: checkpoint.ErrNewerInKafka.Error(),
	stored.TableUnfit:       "their table did not have the mapped columns",
	NotMappable:             "their rows cannot be mapped to events",
}

// Meaning is a reason in words.
func Meaning(r *checkpoint.QuarantineReason) string {
	why, _ := r.Words()
	if text, ok := meanings[r.Reason]; ok {
		if (r.Reason == NotMappable || r.Reason == stored.TableUnfit) && why != "" { // the code stands for many causes
			text += ", for example " + oneLine(why)
		}
		return text + " (" + r.Reason + ")"
	}
	if why != "" {
		return oneLine(why)
	}
	return r.Reason
}

// replaceKey gives one event a key, which also gives its partition.
const replaceKey = "walpost quarantine replace ID --key KEY --reason WHY"

// Remedy says what to do about a reason. docs/quarantine.md has the same.
func Remedy(r checkpoint.QuarantineReason) string {
	code, topic := shell.Quote(r.Reason), shell.Quote(r.Topic)
	then := `, then run "` + retryCommand(r) + `"`
	const compress = "; or, if kafka.compression is none, set it and restart before the retry, since the limit counts compressed bytes"
	const other = `; or change the event with "walpost quarantine replace"`
	set := func(setting string) string {
		return "set " + setting + " on topic " + topic + " unless it is higher" + then
	}
	detail := stored.QuarantineDetail(r.Detail)
	switch r.Reason {
	case sink.Unavailable:
		hint := detail.Refusal().Hint() + "; these events are then published automatically"
		if detail.SuggestsMinISRWithoutRestart() { // the detail is that of one partition
			hint += ". If some are still waiting a minute after you lower the setting, restart walpost: Kafka exposes the stored records only after a write"
		}
		return hint
	case sink.TopicMissing:
		if latest := detail.Latest(); detail.TopicCreationFailed() { // the relay has tried, and an operator may fail in the same way
			return fmt.Sprintf(`%s; %s; the events are published automatically once the topic exists. Changing the template does not reroute them: `+
				`"walpost quarantine replace --in-topic %s --to-topic TOPIC --reason WHY" moves them; run it before newer events go to TOPIC`, oneLine(latest.Cause()), latest.Hint(), topic)
		}
		// Kafka deletes at once what is older than the topic keeps.
		return fmt.Sprintf("create topic %s: its events are then published automatically; if columns.timestamp is set, the topic needs a retention.ms of at least %d, because the oldest event is from %s",
			topic, sink.RetentionFor(time.Since(r.First)), r.First.UTC().Format(time.RFC3339))
	case sink.RecordsLost:
		return `"walpost recover" backfills the lost events, and a running relay then publishes these automatically. For alternatives, see "When Kafka has lost records" in docs/operator-commands.md`
	case sink.MessageTooLarge:
		return set(fmt.Sprintf("max.message.bytes=%d", roomFor(r.Largest))) + compress + other
	case sink.RecordListTooLarge:
		return set(fmt.Sprintf("segment.bytes=%d", max(roomFor(r.Largest), 1<<30))) + compress + other // Kafka's default
	case sink.RequestTooLarge:
		return fmt.Sprintf("set socket.request.max.bytes=%d on the brokers if the service allows that, and restart them (raise kafka.max_request_bytes, too, if it is set)", max(roomFor(r.Largest), 100<<20)) + then + compress + other // Kafka's default
	case sink.InvalidTimestamp:
		side := "before"
		if tooNew, known := sink.TooNew(r.Detail); tooNew || !known && r.Future {
			side = "after"
		}
		return "set message.timestamp." + side + ".max.ms=9223372036854775807 on topic " + topic +
			" (brokers before Kafka 3.6 have message.timestamp.difference.max.ms instead)" + then
	case sink.InvalidRecord:
		// Kafka would delete the last events of all keys if the topic were not compacted.
		return fmt.Sprintf(`give each event a key with "%s"; or publish them to a topic that is not compacted: "walpost quarantine replace --code %s --in-topic %s --to-topic TOPIC --reason WHY"`,
			replaceKey, code, topic)
	case sink.TopicDenied:
		return "grant WRITE and DESCRIBE on topic " + topic + " to walpost's principal" + then
	case sink.NoSuchPartition:
		return fmt.Sprintf(`partition each event by key with "%s"; or, if topic %s should have %d partitions, add them%s (partitions cannot be removed, and adding them moves other keys to different partitions)`,
			replaceKey, topic, int64(r.Partition)+1, then)
	case checkpoint.RowMissing:
		return checkpoint.ErrRowMissing.Hint()
	case checkpoint.NewerInKafka:
		return checkpoint.ErrNewerInKafka.Hint()
	case sink.RowTooLarge:
		return "raise relay.max_event_bytes, raise walpost's memory by five times the increase, and restart" + then + other
	case stored.TableUnfit:
		if r.Topic == "" {
			then += "; these rows have no key, so pause the table's writers until then, or newer events will overtake them"
		}
		return "give the table its mapped columns again, and fill an added column in the existing rows" + then
	case NotMappable:
		hint := `if the configuration is at fault, correct it and restart` + then
		if r.Topic == "" {
			hint += `; or name a topic with "walpost quarantine replace --without-topic --to-topic"; later events of their aggregates are not blocked`
		}
		return hint + `; if a row is at fault, correct its event with "walpost quarantine replace" (see "Replacing and discarding" in docs/quarantine.md)`
	}
	return `"walpost quarantine list --code ` + code + `" shows them; fix the cause` + then
}

// roomFor is a limit that an event of so many bytes passes, with what goes around it.
func roomFor(bytes int64) int64 {
	const unit = 100_000
	return (bytes+bytes/10)/unit*unit + unit
}

// quarantineCause is a common reason in a few words; empty for the others.
func quarantineCause(reason, topic string) string {
	switch reason {
	case sink.TopicMissing:
		return "topic " + topic + " is missing"
	case sink.MessageTooLarge, sink.RecordListTooLarge, sink.RequestTooLarge:
		return "too large for topic " + topic
	case sink.RowTooLarge:
		return "too large for the relay"
	case sink.RecordsLost:
		return "topic " + topic + " has lost records"
	case sink.TopicDenied:
		return "no ACL for topic " + topic
	case sink.Unavailable:
		return "a partition of topic " + topic + " is unavailable"
	case stored.TableUnfit:
		return "the table lacked a column"
	case NotMappable:
		return "rows do not match the mapping"
	}
	return ""
}

// quarantineRole is who takes the first step of Remedy.
func quarantineRole(reason string) string {
	switch reason {
	case sink.TopicMissing, sink.MessageTooLarge, sink.RecordListTooLarge, sink.RequestTooLarge, sink.TopicDenied, sink.Unavailable, sink.InvalidTimestamp:
		return byKafka
	case sink.RowTooLarge, NotMappable:
		return byOperator
	case stored.TableUnfit:
		return byOwner
	}
	return byRelay
}
