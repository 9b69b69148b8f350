package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/placement"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// mostTopics is how many topics with the same fault get a finding each. More share one.
const mostTopics = 3

// PrecedesQuarantine reports whether a gap should be closed before quarantined events are resolved. With polling the
// order is the reverse, because "walpost replay" refuses aggregates that have quarantined events.
func PrecedesQuarantine(g checkpoint.Gap) bool { return !g.Polled }

// GapFirst is for events in quarantine while such a gap is open.
const GapFirst = "first close the gap, unless the quarantine is full: the gap may contain older events of the same aggregates, which would otherwise arrive out of order"

// QuarantineGroup is the quarantined events with one reason in one topic, or in many.
type QuarantineGroup struct {
	checkpoint.QuarantineReason          // of the first topic, but with the count and age of all
	Topics                      []string // those that the summary lists; nil for a single topic
	TopicCount                  int      // including the unlisted ones
}

// GroupQuarantine merges the topics of each reason that has more than mostTopics. The largest group comes first.
func GroupQuarantine(q *checkpoint.QuarantineSummary) (groups []QuarantineGroup) {
	merged := map[string]QuarantineGroup{}
	for _, r := range q.Reasons {
		if r.Topic == "" {
			continue
		}
		g, seen := merged[r.Reason]
		if !seen {
			g.QuarantineReason = r
		} else if g.Events += r.Events; r.Oldest.Before(g.Oldest) {
			g.Oldest = r.Oldest
		}
		g.Topics = append(g.Topics, r.Topic)
		g.TopicCount++
		merged[r.Reason] = g
	}
	for _, total := range q.Totals {
		g := merged[total.Reason]
		g.TopicCount, g.Events, g.Oldest = total.Topics, total.Events, total.Oldest
		merged[total.Reason] = g
	}
	for _, r := range q.Reasons {
		if g := merged[r.Reason]; r.Topic == "" || g.TopicCount <= mostTopics {
			groups = append(groups, QuarantineGroup{QuarantineReason: r})
		} else if r.Topic == g.Topic {
			groups = append(groups, g)
		}
	}
	slices.SortStableFunc(groups, func(a, b QuarantineGroup) int { return cmp.Compare(b.Events, a.Events) })
	return groups
}

// QuarantineFindings returns a finding for each group. settings has the topics' present settings, as far as they are known.
func QuarantineFindings(q *checkpoint.QuarantineSummary, gaps []checkpoint.Gap, settings map[string]client.TopicSettings) (list []health.Finding) {
	if q == nil {
		return nil
	}
	gapFirst := slices.ContainsFunc(gaps, PrecedesQuarantine)
	more := q.Events - q.Behind
	for _, group := range GroupQuarantine(q) {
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
			hint = problem.Describe("the topic's limit has been raised: run %q", retryCommand(r))
		}
		if group.Topics != nil {
			where = fmt.Sprintf(" for %d topics (%s)", group.TopicCount, words.FirstOf(group.Topics, group.TopicCount))
			cause = fmt.Sprintf("%d topics refuse them (%s)", group.TopicCount, r.Reason)
			hint = hint.Prefix("for topic %s: ", r.Topic)
			if r.Reason == sink.TopicMissing {
				cause = fmt.Sprintf("%d topics are missing", group.TopicCount)
				hint = unintendedTopics.Else("Otherwise the events are published once their topics exist")
			}
			hint = problem.Do("%q shows them", walpost.QuarantineListCode.With(r.Reason)).Append(hint)
		}
		if gapFirst && !r.WholeTopic { // a refill waits for a topic that takes nothing, so that is mended first
			hint = problem.Do(GapFirst).Then("Then: %s", hint)
		}
		f := health.NewFinding(health.Quarantined, fmt.Sprintf("%s%s quarantined since %s: %s", words.Plural(r.Events, "event"), where, r.Oldest.UTC().Format(time.RFC3339), why),
			hint.Then("Next retry: %s", NextTry(r.Reason, r.RetryAt, r.WholeTopic)))
		f.Since, f.Planned = r.Oldest, r.Reason == sink.Unavailable
		f.Cause = words.Plural(r.Events, "event") + " quarantined: " + cause
		if fits && !gapFirst && group.Topics == nil {
			f.SetCommand(retryCommand(r))
		} else if !gapFirst || r.WholeTopic {
			f.Role = quarantineRole(r.Reason)
		}
		list = append(list, f)
	}
	if q.Unlisted && more > 0 {
		list = append(list, health.NewFinding(health.Quarantined, fmt.Sprintf("%d more events are quarantined for other reasons or topics", more),
			problem.Do("%q shows them", walpost.QuarantineList).Append(unintendedTopics)))
	}
	return list
}

var unintendedTopics = problem.If("the topic names are unintended",
	`correct the application, set topics.allow and see "Replacing and discarding" in docs/quarantine.md`)

// fitsNow reports whether a topic's limit has reached the value that Remedy would advise.
func fitsNow(r checkpoint.QuarantineReason, topic client.TopicSettings) bool {
	limit := map[string]int64{sink.MessageTooLarge: topic.MaxMessageBytes, sink.RecordListTooLarge: topic.SegmentBytes}[r.Reason]
	return limit >= roomFor(r.Largest) && r.Obstacle == nil
}

// retryCommand publishes the events of one reason and topic.
func retryCommand(r checkpoint.QuarantineReason) walpost.Command {
	if r.Topic == "" {
		return walpost.RetryWithoutTopic.With(r.Reason)
	}
	return walpost.RetryInTopic.With(r.Reason, r.Topic)
}

// ExplainReason says why events are in quarantine now, and what to do.
func ExplainReason(r checkpoint.QuarantineReason) (why string, hint *problem.Remedy) {
	why, hint = Meaning(&r), Remedy(r)
	if now := r.Obstacle; now != nil && (r.Reason != sink.TopicMissing || !now.Is(stored.TopicNotCreated)) { // the first reason may be mended
		why, hint = "they cannot be sent now: "+cli.SingleSpaced(now.Cause()), now.Remedy().Then("these events are then published automatically")
	}
	if r.Reason == sink.PartitionerUndecided && r.HasOffsets { // the stored hint may be older than the first write
		hint = placement.KeepDefaultHint.Then("these events are then published automatically")
	}
	if r.Unasked && r.WholeTopic {
		hint = hint.OrElse(health.ExcludeTopicHint(r.Topic))
	} else if r.Unasked {
		hint = hint.OrElse(health.ExcludePrefixHint)
	}
	return why, hint
}

// NextTry says when a relay that streams tries events again by itself. at is zero where the quarantine has no time for them.
func NextTry(reason string, at time.Time, wholeTopic bool) *problem.Remedy {
	switch {
	case at.Year() > 1:
		return problem.Plain(at.UTC().Format(time.RFC3339))
	case reason == sink.Unavailable:
		return problem.Do("within a minute")
	case reason == sink.RecordsLost:
		return problem.Do("after %q", walpost.Recover)
	case wholeTopic && reason == sink.TopicMissing:
		return problem.Do("when the topic exists")
	case reason == sink.PartitionerUndecided:
		return problem.Do("when kafka.partitioner is set")
	case wholeTopic:
		return problem.Do("within 5 minutes")
	}
	return problem.Do("only on request")
}

// meanings are the reasons in words.
var meanings = map[string]string{
	sink.TopicMissing:         "the topic does not exist",
	sink.PartitionerUndecided: "another partitioner has filled the topic, and kafka.partitioner is not set",
	sink.RecordsLost:          "Kafka has lost older records of the topic, which must be backfilled first",
	sink.MessageTooLarge:      "they are larger than the topic allows",
	sink.RecordListTooLarge:   "they are larger than a segment of the topic",
	sink.RequestTooLarge:      "they are larger than the broker's request limit or kafka.max_request_bytes",
	sink.InvalidTimestamp:     "their timestamps are outside the range that the topic allows",
	sink.TopicDenied:          "walpost's principal has no ACL to write to the topic",
	sink.NoSuchPartition:      "their partition does not exist",
	checkpoint.RowMissing:     "their payloads were left in the outbox table, and can no longer be found there",
	checkpoint.NewerInKafka:   checkpoint.ErrNewerInKafka.Error(),
	stored.TableUnfit:         "their table did not have the mapped columns",
	health.SchemaRefused:      "the schema registry has not accepted their schema",
	health.NotMappable:        "their rows cannot be mapped to events",
}

// Meaning is a reason in words.
func Meaning(r *checkpoint.QuarantineReason) string {
	why := r.Refusal.Cause()
	if text, ok := meanings[r.Reason]; ok {
		if (r.Reason == health.NotMappable || r.Reason == health.SchemaRefused || r.Reason == stored.TableUnfit) && why != "" { // the code stands for many causes
			text += ", for example " + cli.SingleSpaced(why)
		}
		return text + " (" + r.Reason + ")"
	}
	if why != "" {
		return cli.SingleSpaced(why)
	}
	return r.Reason
}

// Remedy says what to do about a reason. docs/quarantine.md has the same.
func Remedy(r checkpoint.QuarantineReason) *problem.Remedy {
	topic, retry := shell.Quote(r.Topic), retryCommand(r)
	replace := problem.Do("or change the event with %q", walpost.ReplacePayload)
	shrink := problem.Do("or, if kafka.compression is none, set it and restart before the retry, since the limit counts compressed bytes").OrElse(replace)
	raise := func(setting string, bytes int64) *problem.Remedy {
		return problem.Do("set %s=%d on topic %s unless it is higher, then run %q", setting, bytes, topic, retry).OrElse(shrink)
	}
	switch r.Reason {
	case sink.Unavailable:
		hint := r.Refusal.Remedy().Then("these events are then published automatically")
		if r.Refusal.Is("NOT_ENOUGH_REPLICAS", "NOT_ENOUGH_REPLICAS_AFTER_APPEND") { // the refusal is that of one partition
			return hint.Then("If some are still waiting a minute after you lower the setting, restart walpost: Kafka exposes the stored records only after a write")
		}
		return hint
	case sink.TopicMissing:
		if latest := cmp.Or(r.Obstacle, r.Refusal); latest.Is(stored.TopicNotCreated) { // the relay has tried, and an operator may fail in the same way
			return latest.Remedy().Prefix("%s; ", cli.SingleSpaced(latest.Cause())).
				Then("the events are published automatically once the topic exists").
				Or("Changing the template does not reroute them: %q moves them; run it before newer events go to TOPIC", walpost.ReplaceTopic.With(r.Topic))
		}
		// Kafka deletes at once what is older than the topic keeps.
		return problem.Do("create topic %s: its events are then published automatically", topic).
			Warn("if columns.timestamp is set, the topic needs a retention.ms of at least %d, because the oldest event is from %s",
				sink.RetentionFor(time.Since(r.First)), r.First.UTC().Format(time.RFC3339))
	case sink.PartitionerUndecided:
		return r.Refusal.Remedy().Then("these events are then published automatically")
	case sink.RecordsLost:
		return problem.Describe("%q backfills the lost events, and a running relay then publishes these automatically", walpost.Recover).
			Or(`For alternatives, see "When Kafka has lost records" in docs/operator-commands.md`)
	case sink.MessageTooLarge:
		return raise("max.message.bytes", roomFor(r.Largest))
	case sink.RecordListTooLarge:
		return raise("segment.bytes", max(roomFor(r.Largest), 1<<30)) // Kafka's default
	case sink.RequestTooLarge:
		return problem.Do("set socket.request.max.bytes=%d on the brokers if the service allows that, and restart them "+
			"(raise kafka.max_request_bytes, too, if it is set), then run %q", max(roomFor(r.Largest), 100<<20), retry).OrElse(shrink) // Kafka's default
	case sink.InvalidTimestamp:
		side := "before"
		if r.Refusal.Is(stored.TimestampTooNew) || !r.Refusal.Is(stored.TimestampTooOld) && r.Future {
			side = "after"
		}
		return problem.Do("set message.timestamp.%s.max.ms=9223372036854775807 on topic %s "+
			"(brokers before Kafka 3.6 have message.timestamp.difference.max.ms instead), then run %q", side, topic, retry)
	case sink.InvalidRecord:
		// Kafka would delete the last events of all keys if the topic were not compacted.
		return problem.If("the broker's message says that a key is missing", "set one with %q", walpost.ReplaceKey).
			Else("if it is about a schema, correct the payload with %q, or correct the topic's schema and run %q", walpost.ReplacePayload, retry).
			Or("or publish them to a topic that is neither compacted nor validated: %q", walpost.ReplaceTopicOfCode.With(r.Reason, r.Topic))
	case sink.TopicDenied:
		return problem.Do("grant WRITE and DESCRIBE on topic %s to walpost's principal, then run %q", topic, retry)
	case sink.NoSuchPartition:
		return problem.Do("partition each event by key with %q", walpost.ReplaceKey).
			Or("or, if topic %s should have %d partitions, add them, then run %q "+
				"(partitions cannot be removed, and adding them moves other keys to different partitions)", topic, int64(r.Partition)+1, retry)
	case checkpoint.RowMissing:
		return checkpoint.ErrRowMissing.Remedy()
	case checkpoint.NewerInKafka:
		return checkpoint.ErrNewerInKafka.Remedy()
	case sink.RowTooLarge: // only the stored hint fits the row's size
		return r.Refusal.Remedy().With(func(c walpost.Command) walpost.Command {
			if c.Extends(walpost.Retry) {
				return retry
			}
			return c
		})
	case stored.TableUnfit:
		hint := problem.Do("give the table its mapped columns again, and fill an added column in the existing rows, then run %q", retry)
		if r.Topic == "" {
			return hint.Warn("these rows have no key, so pause the table's writers until then, or newer events will overtake them")
		}
		return hint
	case health.SchemaRefused:
		return problem.Do("make the registry accept the schema: register it, change the subject's compatibility level, or grant access to the subject, then run %q", retry).
			Or("or, if the payload is at fault, correct it with %q", walpost.ReplacePayload)
	case health.NotMappable:
		hint := problem.If("the configuration is at fault", "correct it and restart, then run %q", retry)
		if r.Topic == "" {
			hint = hint.Or("or name a topic with %q; later events of their aggregates are not blocked", walpost.ReplaceNoTopic)
		}
		return hint.Or(`if a row is at fault, correct its event, for example with %q (see "Replacing and discarding" in docs/quarantine.md)`, walpost.ReplacePayload)
	}
	return problem.Do("%q shows them; fix the cause, then run %q", walpost.QuarantineListCode.With(r.Reason), retry)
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
	case sink.PartitionerUndecided:
		return "topic " + topic + " was filled by another partitioner"
	case sink.TopicDenied:
		return "no ACL for topic " + topic
	case sink.Unavailable:
		return "a partition of topic " + topic + " is unavailable"
	case stored.TableUnfit:
		return "the table lacked a column"
	case health.SchemaRefused:
		return "the schema registry refuses a schema"
	case health.NotMappable:
		return "rows do not match the mapping"
	}
	return ""
}

// quarantineRole is who takes the first step of Remedy.
func quarantineRole(reason string) string {
	switch reason {
	case sink.TopicMissing, sink.MessageTooLarge, sink.RecordListTooLarge, sink.RequestTooLarge, sink.TopicDenied, sink.Unavailable, sink.InvalidTimestamp, health.SchemaRefused:
		return health.ByKafka
	case sink.RowTooLarge, sink.PartitionerUndecided, health.NotMappable:
		return health.ByOperator
	case stored.TableUnfit:
		return health.ByOwner
	}
	return health.ByRelay
}
