package continuity

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot/catalog"
)

// This file has a constructor for each reason of a gap, except for those that package checkpoint records itself when
// an operator advances or drops a slot.

// SlotGone returns the gap of a slot that is gone. It begins at the stored checkpoint, not at the relay's
// own position, because the server may have been restored. The next slot gives it an end.
func SlotGone(stored *checkpoint.Checkpoint, reason, detail string) checkpoint.Gap {
	detail = strings.Replace(detail, `" does not exist`, `" did not exist`, 1) // the gap outlasts that
	return checkpoint.Gap{From: max(stored.LSN, stored.Began), Reason: reason, Detail: detail, PublishedBefore: stored.PublishedBefore}
}

// SlotCreated returns the gap between the last checkpoint of the slot from, and the new slot name.
func SlotCreated(name, from string, last *checkpoint.Checkpoint, otherCluster bool) checkpoint.Gap {
	gap := SlotGone(last, checkpoint.SlotMissing, "")
	switch {
	case otherCluster && last.Original:
		gap.Reason = checkpoint.Upgraded
		gap.Detail = fmt.Sprintf("the cluster was upgraded, and slot %q was not migrated", name)
	case otherCluster:
		gap.Reason = checkpoint.AnotherCluster
		gap.PublishedBefore = "" // its transaction ids mean nothing here
		gap.Detail = fmt.Sprintf("walpost has published up to %s of another database cluster (system identifier %s), as before a dump",
			last.LSN, last.SystemID)
	case last.LSN == 0:
		gap.Detail = fmt.Sprintf("slot %q was dropped or lost; nothing was published from it", name)
	case from != name:
		gap.Detail = fmt.Sprintf("slot %q is new, and walpost has published these tables from slot %q up to %s", name, from, last.LSN)
	default:
		gap.Detail = fmt.Sprintf("slot %q was dropped or lost, and walpost has published from it up to %s", name, last.LSN)
	}
	return gap
}

// SlotUnknown returns the gap of a missing slot of which no checkpoint says what was published. A new slot begins at to.
func SlotUnknown(to pglogrepl.LSN, cause error) checkpoint.Gap {
	return checkpoint.Gap{To: to, Reason: checkpoint.SlotMissing, Detail: fmt.Sprintf("%v, and walpost cannot determine what was published from it", cause)}
}

// SlotAdvanced returns the gap to compare with Kafka if a slot is ahead of its checkpoint, and an operator may have moved it.
func SlotAdvanced(left *checkpoint.Checkpoint) checkpoint.Gap {
	gap := SlotGone(left, checkpoint.SlotMoved, "")
	gap.Offsets = left.Older // from before this start
	gap.NotedAt = left.SavedAt
	return gap
}

// Released returns the gap for the WAL that the guard gives up.
func Released(from, to pglogrepl.LSN, publishedBefore, verdict string) checkpoint.Gap {
	return checkpoint.Gap{
		From: from, To: to, Reason: checkpoint.Released, PublishedBefore: publishedBefore,
		Detail: "the slot was released before PostgreSQL would have invalidated it: " + verdict,
	}
}

// OldPrimary returns the gap for the commits that only a former primary has. Until the caller knows where the servers
// have diverged, it begins at that server's timeline, which tells the gaps of two failovers apart.
func OldPrimary(timeline int64) checkpoint.Gap {
	return checkpoint.Gap{From: pglogrepl.LSN(timeline), Reason: checkpoint.OldPrimary}
}

// PublicationChanged returns the gap for rows that the stream may have left out since the last good check of the publication.
func PublicationChanged(since catalog.Looked, to pglogrepl.LSN, detail string) checkpoint.Gap {
	return checkpoint.Gap{From: since.LSN, To: to, Reason: checkpoint.PublicationChanged, PublishedBefore: since.OldestXID, Detail: detail}
}

// TablesLeftOut is PublicationChanged for some tables only, and for all their rows.
func TablesLeftOut(entries []string, from, to pglogrepl.LSN, detail string) checkpoint.Gap {
	gap := PublicationChanged(catalog.Looked{LSN: from}, to, detail)
	gap.Tables = entries
	gap.Only = true
	return gap
}

// TableUnknown returns the gap for a published table that looks like an outbox, and is not configured.
func TableUnknown(oid uint32, table catalog.Table, exists bool, at pglogrepl.LSN) checkpoint.Gap {
	gap := checkpoint.Gap{From: at, Reason: checkpoint.TableUnknown, Tables: []string{stored.Table{OID: oid, Name: table.String()}.String()}}
	if exists {
		gap.Detail = fmt.Sprintf("table %s was published, looks like an outbox, and is not configured: its rows are skipped", table)
	} else {
		gap.Detail = fmt.Sprintf("table %s was published, looked like an outbox, and is dropped: its rows are skipped", table)
		gap.Dropped = []string{table.String()}
	}
	return gap
}

// CheckpointMissing returns the gap for the quarantine that was dropped with walpost's tables. evidence shows that they existed.
func CheckpointMissing(evidence string) checkpoint.Gap {
	return checkpoint.Gap{Reason: checkpoint.CheckpointMissing, Detail: evidence + ", and walpost's tables were gone, with the events in quarantine"}
}

// RowsDeleted returns the gap for rows that were deleted before polling read them. It has no beginning, so that further
// losses extend it.
func RowsDeleted(to pglogrepl.LSN, detail string) checkpoint.Gap {
	return checkpoint.Gap{To: to, Reason: checkpoint.RowsDeleted, Detail: detail}
}

// KafkaMoved returns the gap for everything published to an earlier cluster. An operator decides on it:
// after a planned move, consumers must not get years of rows again.
func KafkaMoved(before, now string, to pglogrepl.LSN, open []checkpoint.Gap) checkpoint.Gap {
	return checkpoint.Gap{
		To: to, Reason: checkpoint.AnotherKafka, KafkaBefore: before, KafkaAfter: now,
		Detail: "earlier events are in the Kafka cluster " + before + ", and this one is " + now,
		// A gap between two other clusters may have been closed meanwhile, so only this one is extended.
		Lengthened: slices.ContainsFunc(open, func(g checkpoint.Gap) bool { return g.KafkaBefore == before && g.KafkaAfter == now }),
	}
}

// KafkaLost returns the gap for partitions that lack acknowledged records. An operator decides on it: a
// topic can be recreated on purpose. It joins an open gap of the same reason, so it names that gap's topics too.
func KafkaLost(lost map[checkpoint.Partition]int64, to pglogrepl.LSN, open []checkpoint.Gap) checkpoint.Gap {
	gap := checkpoint.Gap{To: to, Reason: checkpoint.KafkaLost, Lost: lost}
	gap.Detail = fmt.Sprintf("Kafka has lost records that it had acknowledged, of %s: the topic was deleted and recreated, a broker that lacks them leads a partition, or another cluster had answered at its address",
		NameTopics(LostTopics(append(slices.Clone(open), gap))))
	return gap
}
