package verify

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

var (
	noon      = time.Date(2026, 5, 2, 12, 0, 0, 0, time.UTC)
	yesterday = noon.Add(-24 * time.Hour)

	refused      = decision{resolution: resolution{state: "refused"}}
	discardByAda = decision{resolution: resolution{"discarded", "ada", "test data"}}
	editByAda    = decision{resolution: resolution{"published", "ada", "shortened"}}
	released     = decision{resolution: resolution{state: "published"}, topic: "order"}
)

func checkVerdict(t *testing.T, name string, got, want verdict) {
	t.Helper()
	if errors.Is(got.err, want.err) {
		got.err = want.err
	}
	if got != want {
		t.Errorf("%s: got %+v, want %+v", name, got, want)
	}
}

func TestJudgeRow(t *testing.T) {
	t.Parallel()
	missing, changed, misrouted := suspectRow{kind: Missing}, suspectRow{kind: Changed}, suspectRow{kind: WrongTopic}
	compacted := dedup.TopicInfo{Compacted: true}
	unexplained, excluded := verdict{action: checkRetention}, settled("excluded", "", "")
	for _, tc := range []struct {
		name    string
		suspect suspectRow
		e       rowEvidence
		want    verdict
	}{
		{"deleted during the run", missing, rowEvidence{vanished: true}, unproven(WhyGone)},
		{"matches its replacement", suspectRow{replaced: true}, rowEvidence{decision: editByAda}, settled("replaced", "ada", "shortened")},
		{"replacement not stored", changed, rowEvidence{decision: editByAda}, settled("replaced", "ada", "shortened")},
		{"differs from its replacement", suspectRow{kind: Changed, replaced: true}, rowEvidence{decision: editByAda}, fault(Changed)},
		{"discarded", missing, rowEvidence{decision: discardByAda}, settled("discarded", "ada", "test data")},
		{"discarded, but published wrongly", changed, rowEvidence{decision: discardByAda}, fault(Changed)},
		{"quarantined", missing, rowEvidence{decision: refused, unconfirmed: true}, settled("quarantined", "", "")},
		{"released, but missing", missing, rowEvidence{decision: released}, unexplained},
		{"excluded", missing, rowEvidence{failsCondition: true, written: yesterday, relayStart: &noon}, excluded},
		{"excluded and changed", changed, rowEvidence{failsCondition: true, written: yesterday, relayStart: &noon}, excluded},
		{"excluded, but misrouted", misrouted, rowEvidence{failsCondition: true, written: yesterday, relayStart: &noon}, fault(WrongTopic)},
		{"too new to be excluded", missing, rowEvidence{failsCondition: true, written: noon, relayStart: &yesterday}, unexplained},
		{"condition without a write time", missing, rowEvidence{failsCondition: true, relayStart: &noon}, unproven(WhyUntimed)},
		{"condition without a start", missing, rowEvidence{failsCondition: true, written: noon}, unproven(WhyUntimed)},
		{"pending", missing, rowEvidence{unconfirmed: true, moreToRead: true}, fault(Pending)},
		{"hidden topic", missing, rowEvidence{topicInfo: dedup.TopicInfo{Hidden: true}, moreToRead: true}, undetermined(dedup.ErrHidden)},
		{"missing so far", missing, rowEvidence{moreToRead: true}, verdict{action: searchFurther}},
		{"changed so far", changed, rowEvidence{moreToRead: true}, verdict{action: searchFurther}},
		{"no record to search for", missing, rowEvidence{moreToRead: true, rejected: true}, unexplained},
		{"last of its key", suspectRow{kind: Missing, lastOfKey: true}, rowEvidence{topicInfo: compacted}, fault(Missing)},
		{"misrouted from a compacted topic", misrouted, rowEvidence{topicInfo: compacted}, verdict{action: checkCompaction}},
		{"misrouted replacement", suspectRow{kind: WrongTopic, replaced: true}, rowEvidence{topicInfo: compacted}, fault(WrongTopic)},
		{"wrong key", suspectRow{kind: WrongKey}, rowEvidence{}, fault(WrongKey)},
	} {
		tc.e.suspectRow = tc.suspect
		checkVerdict(t, tc.name, judgeRow(&tc.e), tc.want)
	}
}

func TestJudgeAttachedRow(t *testing.T) {
	t.Parallel()
	const uuid = "0b7c1f0e-54c6-4a53-9d1b-6f2a8c3e7d10"
	missing, changed := suspectRow{kind: Missing}, suspectRow{kind: Changed}
	for name, tc := range map[string]struct {
		e    rowEvidence
		want verdict
	}{
		"perhaps expired":       {rowEvidence{suspectRow: missing, topicInfo: dedup.TopicInfo{Keeps: time.Hour}, timestamp: yesterday}, fault(Missing)},
		"updated meanwhile":     {rowEvidence{suspectRow: missing, vanished: true}, fault(Missing)},
		"in an unread period":   {rowEvidence{suspectRow: missing, moreToRead: true}, verdict{action: searchFurther}},
		"quarantined":           {rowEvidence{suspectRow: missing, decision: refused}, settled("quarantined", "", "")},
		"another value, UUID":   {rowEvidence{suspectRow: changed, id: uuid}, verdict{action: accept}},
		"another value, number": {rowEvidence{suspectRow: changed, id: "7"}, fault(Missing)},
		"another key":           {rowEvidence{suspectRow: suspectRow{kind: WrongKey}, id: uuid}, fault(Missing)},
		"hidden topic":          {rowEvidence{suspectRow: missing, topicInfo: dedup.TopicInfo{Hidden: true}}, undetermined(dedup.ErrHidden)},
	} {
		checkVerdict(t, name, judgeAttachedRow(&tc.e), tc.want)
	}
}

func TestJudgeRetention(t *testing.T) {
	t.Parallel()
	denied := errors.New("denied")
	oneHour, expired := dedup.TopicInfo{Keeps: time.Hour}, settled("expired", "", "")
	cut := retentionEvidence{span: &dedup.Span{Cut: true, First: noon}, truncated: true, topicTruncated: true}
	whole := &dedup.Span{Whole: true, First: noon}
	for _, tc := range []struct {
		name      string
		timestamp time.Time
		info      dedup.TopicInfo
		r         retentionEvidence
		want      verdict
	}{
		{"no such topic", yesterday, dedup.TopicInfo{}, retentionEvidence{}, fault(Missing)},
		{"older than the retention", yesterday, oneHour, cut, expired},
		{"within the retention", noon, oneHour, cut, fault(Missing)},
		{"removed for size", yesterday, dedup.TopicInfo{Bounded: true}, cut, expired},
		{"truncated by an operator", yesterday, dedup.TopicInfo{}, cut, fault(Missing)},
		{"nothing removed yet", yesterday, oneHour, retentionEvidence{span: whole}, fault(Missing)},
		{"partition added later", yesterday, oneHour, retentionEvidence{span: whole, topicTruncated: true}, expired},
		{"unknown retention", yesterday, dedup.TopicInfo{Unknown: denied}, cut, undetermined(denied)},
		{"unknown retention, recent event", noon, dedup.TopicInfo{Unknown: denied}, cut, fault(Missing)},
		{"no timestamp", time.Time{}, oneHour, cut, unproven(WhyUntimed)},
		{"no timestamp, but recent", time.Time{}, oneHour, retentionEvidence{truncated: true, knownRecent: true}, fault(Missing)},
		{"compacted", noon, dedup.TopicInfo{Compacted: true}, cut, verdict{action: checkCompaction}},
	} {
		tc.r.now = noon
		checkVerdict(t, tc.name, judgeRetention(&rowEvidence{timestamp: tc.timestamp, topicInfo: tc.info}, tc.r), tc.want)
	}
}

func TestJudgeRecord(t *testing.T) {
	t.Parallel()
	const second = duplicate | inWindow
	wasReleased := []decision{released}
	for _, tc := range []struct {
		name  string
		flags uint16
		e     recordEvidence
		want  verdict
	}{
		{"removed during the run", 0, recordEvidence{vanished: true}, settled("expired", "", "")},
		{"unknown replay", unloggedReplay, recordEvidence{}, fault(UnknownReplay)},
		{"another producer's replay", unloggedReplay, recordEvidence{sharedTopics: true}, verdict{action: accept}},
		{"unknown replay of an older row", unloggedReplay, recordEvidence{sharedTopics: true, hasRow: true}, fault(UnknownReplay)},
		{"unknown replay of a row", unloggedReplay | duplicate, recordEvidence{sharedTopics: true}, fault(UnknownReplay)},
		{"lost by the database", second | otherValue, recordEvidence{kafkaOnly: true}, settled("kafka_only", "", "")},
		{"perhaps lost", 0, recordEvidence{maybeKafkaOnly: true, hasLedgerLine: true}, settled("kafka_only", "", "")},
		{"row outside the window", 0, recordEvidence{hasRow: true, maybeKafkaOnly: true}, verdict{action: accept}},
		{"wrong key after a replay", otherKey, recordEvidence{hasRow: true}, fault(WrongKey)},
		{"released and cleaned up", 0, recordEvidence{decisions: wasReleased, hasLedgerLine: true}, verdict{action: ledgerRecord}},
		{"released and deleted by others", 0, recordEvidence{decisions: wasReleased}, verdict{action: accept}},
		{"cleaned up", 0, recordEvidence{hasLedgerLine: true}, verdict{action: ledgerRecord}},
		{"unknown", 0, recordEvidence{}, fault(Unknown)},
		{"doubled", second, recordEvidence{}, fault(Doubled)},
		{"doubled and cleaned up", second, recordEvidence{ledgerCovers: true}, verdict{action: ledgerDuplicate}},
		{"doubled outside the window", duplicate, recordEvidence{entry: entry{gap: 1}, ledgerCovers: true}, verdict{action: ledgerDuplicate}},
		{"id of a deleted row", second | otherValue, recordEvidence{ledgerCovers: true}, verdict{action: ledgerDuplicate}},
		{"altered, with a unique id", second | otherValue, recordEvidence{entry: entry{hour: 1}, ledgerCovers: true}, fault(Changed)},
		{"altered during a backfill", second | otherValue, recordEvidence{entry: entry{gap: 1}}, fault(Changed)},
		{"backfilled", second, recordEvidence{entry: entry{gap: 1}, gapNoted: noon}, settled("repeated", "", "the gap of 2026-05-02 12:00:00 was filled")},
		{"released", second, recordEvidence{decisions: wasReleased, finding: Finding{Topic: "order"}}, settled("repeated", "", "they were published from quarantine")},
		{"released to another topic", second, recordEvidence{decisions: wasReleased, finding: Finding{Topic: "user"}}, fault(Doubled)},
	} {
		tc.e.flags = tc.flags
		checkVerdict(t, tc.name, judgeRecord(&tc.e), tc.want)
	}
}

func TestJudgeLine(t *testing.T) {
	t.Parallel()
	one, other := checksum{1, 5, 5}, checksum{1, 6, 6}
	for _, tc := range []struct {
		name   string
		line   ledgerLine
		shared bool
		want   verdict
	}{
		{"balanced", ledgerLine{contained: true, deleted: one, found: one}, true, verdict{action: accept}},
		{"restored", ledgerLine{contained: true, deleted: one.plus(one), found: one, duplicates: one}, false, verdict{action: accept}},
		{"split by the window", ledgerLine{deleted: one, found: one}, false, unproven(WhyIDs)},
		{"rows of other tables", ledgerLine{contained: true, deleted: one, outside: 1}, false, unproven(WhyIDs)},
		{"shared, ids without a time", ledgerLine{contained: true, deleted: one}, true, unproven(WhyShared)},
		{"shared, too many", ledgerLine{hour: 1, contained: true, deleted: one, found: one.plus(other)}, true, unproven(WhyShared)},
		{"shared, too few", ledgerLine{hour: 1, contained: true, deleted: one}, true, verdict{action: checkRetention}},
		{"another id", ledgerLine{contained: true, deleted: one, found: other}, false, fault(Unbalanced)},
	} {
		checkVerdict(t, tc.name, judgeLine(&tc.line, tc.shared), tc.want)
	}
}

func TestJudgeShortfall(t *testing.T) {
	t.Parallel()
	for e, want := range map[shortfallEvidence]verdict{
		{}:                     fault(Unbalanced),
		{maybeRemoved: true}:   unproven(WhyRemoved),
		{hiddenTopic: "order"}: undetermined(dedup.ErrHidden),
	} {
		checkVerdict(t, "shortfall", judgeShortfall(e), want)
	}
}

func TestJudgeConsumed(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name      string
		e         consumerEvidence
		byVersion bool
		want      verdict
	}{
		{"parked", consumerEvidence{parked: true, versionPassed: true}, true, fault(Parked)},
		{"discarded", consumerEvidence{resolution: "discarded: spam", by: "ada"}, false, settled("discarded", "ada", "spam")},
		{"applied by version", consumerEvidence{versionPassed: true, belowFloor: true}, true, verdict{action: accept}},
		{"id deleted", consumerEvidence{versionPassed: true, belowFloor: true}, false, fault(Unproven)},
		{"stale", consumerEvidence{versionPassed: true}, false, fault(Stale)},
		{"unprocessed", consumerEvidence{}, true, fault(Unprocessed)},
	} {
		checkVerdict(t, tc.name, judgeConsumed(tc.e, tc.byVersion), tc.want)
	}
}

// TestKeyOrder judges a record that follows event 5 of key 1 in the key's own partition.
func TestKeyOrder(t *testing.T) {
	t.Parallel()
	elsewhere := newPlace(1, 0)
	for _, tc := range []struct {
		name string
		e    entry
		want Kind
	}{
		{"newer", entry{key: 1, order: 6, flags: inKeyPartition}, ""},
		{"another key", entry{key: 2, order: 4, flags: inKeyPartition}, ""},
		{"older", entry{key: 1, order: 4, flags: inKeyPartition}, OutOfOrder},
		{"replayed", entry{key: 1, order: 4, flags: inKeyPartition | replayed}, Late},
		{"backfilled", entry{key: 1, order: 4, gap: 1, flags: inKeyPartition}, Late},
		{"before the key moved", entry{key: 1, order: 4, at: elsewhere}, ""},
		{"after the key moved", entry{key: 1, order: 6, at: elsewhere}, WrongPartition},
		{"partition chosen by the row", entry{key: 1, order: 6, at: elsewhere, flags: pinned}, ""},
	} {
		var k keyOrder
		k.next(&entry{key: 1, order: 5, flags: inKeyPartition})
		if got := k.next(&tc.e); got != tc.want {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestCompactionExplains(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name    string
		entries []entry
		want    []bool // for the absent ones
	}{
		{"only older events", []entry{{order: 5}, {order: 6, flags: absent}, {order: 4, flags: absent}}, []bool{false, true}},
		{"another key", []entry{{order: 5}, {key: 1, order: 4, flags: absent}}, []bool{false}},
		{"expired tombstone", []entry{{order: 5, flags: absent | tombstoneExpired}, {order: 4, flags: absent}}, []bool{true, true}},
	} {
		var kept survivor
		var got []bool
		for _, e := range tc.entries {
			kept.observe(&e)
			if e.is(absent) {
				got = append(got, kept.explains(&e))
			}
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %v, want %v", tc.name, got, tc.want)
		}
	}
}
