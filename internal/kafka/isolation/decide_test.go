package isolation

import (
	"testing"
	"time"
)

// A fact changes the base state: a partition that has failed transiently for half the timeout, with
// no evidence from other partitions.
type fact func(*Facts)

func decide(facts ...[]fact) Decision {
	f := Facts{
		Blocked: Blocked{For: 30 * time.Second, SinceLeaderChange: time.Hour},
		Sink:    Sink{ClusterUpFor: time.Hour, SinceLastAck: time.Hour},
		Limits:  Limits{Timeout: time.Minute, Election: 5 * time.Second, Failover: 20 * time.Second, BufferBytes: 1000},
	}
	for _, list := range facts {
		for _, set := range list {
			set(&f)
		}
	}
	return Decide(&f)
}

func blockedFor(d time.Duration) fact { return func(f *Facts) { f.Blocked.For = d } }
func timeout(d time.Duration) fact    { return func(f *Facts) { f.Limits.Timeout = d } }

func timedOut(f *Facts)         { f.Blocked.For = time.Minute + 1 }
func topicWide(f *Facts)        { f.Blocked.TopicWide = true }
func refused(f *Facts)          { f.Blocked.Refused = true }
func answered(f *Facts)         { f.Blocked.BrokerAnswered = true }
func topicQuarantined(f *Facts) { f.Blocked.TopicQuarantined = true }
func eventQuarantined(f *Facts) { f.Blocked.EventQuarantined = true }
func leaderless(f *Facts)       { f.Blocked.Leaderless = true }
func sending(f *Facts)          { f.Blocked.Sending = true }
func queued(f *Facts)           { f.Blocked.Queued = true }
func topicAccepts(f *Facts)     { f.Others.TopicAccepts = true }
func hasLeader(f *Facts)        { f.Others.HasLeader = true }
func healthy(f *Facts)          { f.Others.Healthy = true }
func outage(f *Facts)           { f.Sink.Outage = true }
func hasAcked(f *Facts)         { f.Sink.HasAcked = true }
func ackedMeanwhile(f *Facts)   { f.Sink.SinceLastAck = 0 }
func full(f *Facts)             { f.Sink.BufferFull = true }
func fullAtStart(f *Facts)      { f.Sink.BufferFullAtStart = true }
func blocking(f *Facts)         { f.Sink.Blocking = true }
func stopping(f *Facts)         { f.Sink.Stopping = true }

// TestDecide has a row for each term. The facts in needs lead to the decision, and the sink waits
// if any one of them is missing, or if any one of unless is added.
func TestDecide(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name                 string
		given, needs, unless []fact
		want                 Decision
	}{
		{
			name: "an event follows its quarantined topic", want: QuarantineTopic,
			given: []fact{timeout(0)}, needs: []fact{eventQuarantined, topicQuarantined},
		},
		{
			name: "topicNameTrusted", want: QuarantineTopic,
			needs: []fact{eventQuarantined, hasAcked, topicAccepts},
		},
		{
			name: "overdue: a quarantined topic has had its time", want: QuarantineTopic,
			given: []fact{topicWide, blockedFor(0)}, needs: []fact{topicQuarantined}, unless: []fact{timeout(0)},
		},
		{
			name: "partitionExempt", want: QuarantinePartition,
			needs: []fact{topicQuarantined},
			unless: []fact{
				sending,
				func(f *Facts) { f.Blocked.Poison = true },
				func(f *Facts) { f.Blocked.Nonexistent = true },
				func(f *Facts) { f.Blocked.Throttled = true },
				func(f *Facts) { f.Blocked.PartitionCountUnsure = true },
			},
		},
		{
			name: "ackedMeanwhile, timedOut and age", want: QuarantineTopic,
			given: []fact{topicWide}, needs: []fact{timedOut, ackedMeanwhile},
			unless: []fact{
				outage, blockedFor(time.Minute), eventQuarantined,
				func(f *Facts) { f.Sink.ClusterUpFor = time.Minute },
				func(f *Facts) { f.Sink.SinceLastAck = f.Blocked.For },
			},
		},
		{
			name: "timedOut: a shutdown waits for an election", want: QuarantinePartition,
			given: []fact{blockedFor(6 * time.Second)}, needs: []fact{stopping, ackedMeanwhile}, unless: []fact{blockedFor(5 * time.Second)},
		},
		{
			name: "timedOut: a shutdown does not wait for a refusal", want: QuarantinePartition,
			given: []fact{blockedFor(time.Millisecond)}, needs: []fact{stopping, refused, ackedMeanwhile},
		},
		{
			name: "overdue: a release", want: QuarantinePartition,
			needs: []fact{timedOut, func(f *Facts) { f.Blocked.Releasing = true }},
		},
		{name: "stallsCaller: blocking", want: QuarantinePartition, needs: []fact{timedOut, healthy, blocking}},
		{name: "stallsCaller: blocking on a refusal", want: QuarantinePartition, needs: []fact{timedOut, refused, blocking}},
		{
			name: "stallsCaller: settling", want: QuarantinePartition,
			given: []fact{refused}, needs: []fact{timedOut, healthy, func(f *Facts) { f.Sink.Settling = true }},
		},
		{
			name: "stallsCaller: the awaited topic", want: QuarantinePartition,
			needs: []fact{timedOut, healthy, func(f *Facts) { f.Blocked.Awaited = true }},
		},
		{
			name: "refusalFillsBuffer", want: QuarantineTopic,
			given: []fact{topicWide, full}, needs: []fact{refused, fullAtStart, topicAccepts}, unless: []fact{outage, blockedFor(NewTopicGrace)},
		},
		{
			name: "refusalFillsBuffer: a short timeout cuts the grace", want: QuarantinePartition,
			given: []fact{refused, fullAtStart, topicAccepts, blockedFor(NewTopicGrace)}, needs: []fact{timeout(time.Millisecond)},
		},
		{
			name: "refusalFillsBuffer: many topics get no grace", want: QuarantineTopic,
			given:  []fact{topicWide, refused, fullAtStart, topicAccepts, blockedFor(0)},
			needs:  []fact{func(f *Facts) { f.Others.BlockedTopics = 101 }},
			unless: []fact{func(f *Facts) { f.Others.BlockedTopics = 100 }},
		},
		{name: "refusedTooLong", want: QuarantineTopic, needs: []fact{topicWide, refused, timedOut, topicAccepts}},
		{
			name: "delaysRestart: much to replay", want: QuarantineTopic,
			needs:  []fact{topicWide, refused, queued, topicAccepts, hasAcked, func(f *Facts) { f.Blocked.SettledSince = 1001 }},
			unless: []fact{sending, outage, blockedFor(NewTopicGrace), func(f *Facts) { f.Blocked.SettledSince = 1000 }},
		},
		{
			name: "delaysRestart: a predecessor has waited", want: QuarantineTopic,
			needs:  []fact{topicWide, refused, queued, topicAccepts, func(f *Facts) { f.Sink.PredecessorCommit = 7 }},
			unless: []fact{func(f *Facts) { f.Blocked.OldestCommit = 7 }},
		},
		{
			name: "hugeRecordRefused", want: QuarantineTopic,
			given: []fact{blockedFor(0)}, needs: []fact{topicWide, refused, topicAccepts, func(f *Facts) { f.Blocked.HugeRecord = true }},
		},
		{name: "partitionAtFault", want: QuarantinePartition, needs: []fact{timedOut, leaderless, hasLeader}, unless: []fact{topicWide}},
		{
			name: "partitionFillsBuffer and outlastsFailover", want: QuarantinePartition,
			given: []fact{fullAtStart}, needs: []fact{full, ackedMeanwhile},
			unless: []fact{outage, topicWide, blockedFor(20 * time.Second), func(f *Facts) { f.Blocked.SinceLeaderChange = 20 * time.Second }},
		},
		{
			name: "outlastsFailover: an election is shorter", want: QuarantinePartition,
			given: []fact{full, ackedMeanwhile, blockedFor(6 * time.Second)}, needs: []fact{leaderless}, unless: []fact{blockedFor(5 * time.Second)},
		},
		{
			name: "healthierPartitionExists: another leader", want: QuarantinePartition,
			needs: []fact{full, func(f *Facts) { f.Others.HealthyOtherLeader = true }}, unless: []fact{answered},
		},
		{
			name: "outlastsFailover: a short timeout comes first", want: QuarantinePartition,
			given: []fact{full, blockedFor(2 * time.Second), func(f *Facts) { f.Others.HealthyOtherLeader = true }}, needs: []fact{timeout(time.Second)},
		},
		{
			name: "healthierPartitionExists: a follower in sync", want: QuarantinePartition,
			needs: []fact{full, answered, func(f *Facts) { f.Blocked.ReplicaLags = true }, func(f *Facts) { f.Others.HealthyInSync = true }},
		},
		{
			name: "healthierPartitionExists: a topic with enough replicas", want: QuarantinePartition,
			given: []fact{func(f *Facts) { f.Others.HealthyInSync = true }},
			needs: []fact{full, answered, func(f *Facts) { f.Blocked.TooFewReplicas = true }, func(f *Facts) { f.Others.HealthyInSyncOtherTopic = true }},
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			if got := decide(row.given, row.needs); got != row.want {
				t.Errorf("decision %d, want %d", got, row.want)
			}
			for i := range row.needs {
				if got := decide(row.given, row.needs[:i], row.needs[i+1:]); got != Wait {
					t.Errorf("without needs[%d]: decision %d, want Wait", i, got)
				}
			}
			for i := range row.unless {
				if got := decide(row.given, row.needs, row.unless[i:i+1]); got != Wait {
					t.Errorf("with unless[%d]: decision %d, want Wait", i, got)
				}
			}
		})
	}
}
