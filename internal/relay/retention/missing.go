package retention

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
)

// topicMissing is sink.TopicMissing, as the quarantine stores it. This package must not import sink.
const topicMissing = "UNKNOWN_TOPIC_OR_PARTITION"

// Live is what the database does not know. A running relay tells it, or Kafka itself.
type Live struct {
	// Missing are the topics that Kafka does not know: it had them before, or their events wait in the relay.
	Missing []string
	// Lost is a topic that lacks records, of which no relay has made a gap yet; empty: none is known.
	Lost string
	// Unknown says why Kafka has not told whether the topics have their records, where no relay tells it; empty: it is told.
	Unknown string
	// Waits says why no row may be deleted at the moment; empty: the relay knows no reason.
	Waits string
}

// blocks says why no row may be deleted, apart from missing topics; empty: rows may be.
func (l *Live) blocks() (why string, hint *problem.Remedy) {
	switch {
	case l.Lost != "":
		return "topic " + l.Lost + " has lost records, and no relay has recorded the gap yet: the rows may be the last copy of its events",
			problem.Do("start or restart %q to record the gap; %q then backfills the events from the table", walpost.Run, walpost.Recover)
	case l.Unknown != "":
		return "no relay responds at admin.listen, and walpost cannot determine whether the topics still have their records: " + l.Unknown,
			problem.Do("retry when Kafka is reachable, or pass the relay's --admin-listen or Kafka settings")
	case l.Waits != "":
		return l.Waits, problem.Do("cleanup resumes once the relay has done so").Or("if this persists, check %q", walpost.Status)
	}
	return "", nil
}

// missingSQL finds a topic that a relay has found missing, and of which its checkpoint has records. An invented topic has none.
// When the topic is made again, its waiting events are published before the relay notes the gap. So the last of them, which
// stays in quarantine, counts for longer than that takes. The relays of other outboxes keep no rows of this table.
var missingSQL = `
select slot, topic, waits from (
  select slot, topic, state = 'topic' as waits from walpost.quarantine q
   where reason = '` + topicMissing + `' and (state = 'topic' or state = 'published' and resolved_at > now() - interval '2 minutes')
     and (slot = $1 or source_table = $2 or slot in (select c.slot from walpost.checkpoint c, ` + stored.TablesSQL("c.tables") + ` t where t.name = $2))
  union
  select slot, topic, true from (` + checkpoint.DeletedTopicsSQL + `) d where slot = $1
  union
  select $1, unnest($3::text[]), true) m
 where exists (select from walpost.checkpoint_offset o where o.slot = m.slot and o.topic = m.topic and o.log_offset > 0)
 order by waits desc, slot, topic limit 1`

// checkTopics returns errInUse if the table may have the last copy of the events of a deleted topic. All rows stay
// then, as for a gap of what Kafka has lost: only the relay can tell the topic of a row.
func (w *walk) checkTopics(ctx context.Context, held []string) error {
	r := w.result
	var name, topic string
	var waits bool
	err := w.Conn.QueryRow(ctx, missingSQL, w.Slot, r.Table, held).Scan(&name, &topic, &waits)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return err
	}
	of := ""
	if name != w.Slot {
		of = " " + checkpoint.RelayFlags(name)
	}
	if !waits {
		r.Blocked = "topic " + topic + " was recently missing, and the relay is checking whether it has lost records"
		r.Fix = problem.Do("cleanup resumes within two minutes").
			Or("if %q shows a gap, %q backfills it", walpost.Status.For(of), walpost.Recover.For(of))
		return errInUse
	}
	r.Blocked = "topic " + topic + " had records and is missing now: the rows may be the last copy of its events"
	r.Fix = DeletedTopicHint(of)
	return errInUse
}

// DeletedTopicHint says what to do about a topic that had records and is missing. flags name the relay; empty: it is that of the command.
func DeletedTopicHint(flags string) *problem.Remedy {
	return problem.Do("create the topic again, wait up to a minute for %q to show the gap, and run %q (with source poll: %q)",
		walpost.Status.For(flags), walpost.Recover.For(flags), walpost.Replay).
		Or("if the topic exists, grant WRITE and READ on it to walpost's principal, which a new client certificate may have changed").
		Or("If it was deleted on purpose, see --forget-topic in docs/retention.md")
}

// hadRecordsSQL counts the partitions of a topic that a relay has found missing. The offsets of another topic keep
// a relay from publishing events twice after a crash, so they must stay.
var hadRecordsSQL = `
select count(*) from walpost.checkpoint_offset o
 where slot = $1 and topic = $2
   and ($3 or exists (select from walpost.quarantine q where q.slot = o.slot and q.topic = o.topic and q.state = 'topic' and q.reason = '` + topicMissing + `')
        or (slot, topic) in (` + checkpoint.DeletedTopicsSQL + `))`

// HadRecords says whether a topic is missing, and the checkpoint of a slot still says that it had records.
func HadRecords(ctx context.Context, conn *pgx.Conn, slot, topic string, live Live) (bool, error) {
	var partitions int
	err := conn.QueryRow(ctx, hadRecordsSQL, slot, topic, slices.Contains(live.Missing, topic)).Scan(&partitions)
	return partitions > 0, err
}

// ForgetTopic deletes the offsets of a topic that an operator has retired. Cleanup keeps no rows for it any more.
func ForgetTopic(ctx context.Context, conn *pgx.Conn, slot, topic string) error {
	_, err := conn.Exec(ctx, "delete from walpost.checkpoint_offset where slot = $1 and topic = $2", slot, topic)
	return err
}
