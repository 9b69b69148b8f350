package sink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// topic knows its lanes, one per partition, once the cluster has told how many
// there are.
//
// When partitions are added, keys move to other partitions. To keep the order of
// each key, the topic is repartitioned: no lane begins a new batch, batches under
// way are settled, and the queued records are spread again, old ones first.
type topic struct {
	name              string
	partitioner       codec.Partitioner
	lanes             []*lane         // by partition number; empty while unknown
	missingPartitions map[int32]*lane // records for partitions that do not exist
	epochs            map[int32]int32 // of the partitions' leaders
	waiting           queue           // records that have no lane yet
	repartitioning    bool
	countDoubted      bool      // the cluster says another number of partitions, and is not believed yet
	looked            bool      // the READ ACL was probed
	partCount         int       // what the cluster says now
	fewer             time.Time // since when the cluster says a lower number of partitions than before
	older             time.Time // since when the cluster says older leaders than before
	maxBatch          int       // learned from MESSAGE_TOO_LARGE; 0: the configured one
	shrunk            time.Time // when maxBatch was last lowered
	shrunkFor         time.Duration
	hold              *Hold
	unknown           bool                    // the cluster says that it does not exist, or does not show it to us
	uncreatable       bool                    // it does not exist, and we could not make it
	partitionsBack    bool                    // a partition takes records again, or for the first time
	overtaken         map[dedup.Digest]uint64 // records that Kafka may have before older ones of their key, see Stored
	asked             time.Time               // by TopicUsable
	precheck          precheck
	tries             int
	firstTry          time.Time
	next              time.Time // not before this is creation tried again
}

func (k *Kafka) newTopic(name string) *topic {
	return &topic{name: name, partitioner: codec.Partitioner(k.opt.Partitioner)}
}

// lane of a record. A partition that does not exist gets a lane that is held.
func (t *topic) lane(partition int32, key []byte) *lane {
	if partition = resolve(t.partitioner, partition, key, len(t.lanes)); int(partition) < len(t.lanes) {
		return t.lanes[partition]
	}
	l := t.missingPartitions[partition]
	if l == nil {
		l = &lane{topic: t, partition: partition, leader: -1, noPartition: true}
		if t.missingPartitions == nil {
			t.missingPartitions = make(map[int32]*lane)
		}
		t.missingPartitions[partition] = l
	}
	return l
}

// waits says whether there are records for a topic.
func (t *topic) waits() bool {
	return t.waiting.count > 0 || slices.ContainsFunc(t.lanes, func(l *lane) bool { return l.queue.count > 0 })
}

// A learned limit holds for so long at first, and for twice as long each time that it is
// found out again. The topic's own may have been raised since, and finding it out costs
// some refused requests.
const (
	shrinkLeast = 2 * time.Second
	shrinkMost  = 5 * time.Minute
)

func (t *topic) shrink(to int) {
	if t.maxBatch == 0 {
		if time.Since(t.shrunk) > 2*shrinkMost {
			t.shrunkFor = 0
		}
		t.shrunkFor = min(max(2*t.shrunkFor, shrinkLeast), shrinkMost)
	}
	if t.maxBatch == 0 || to < t.maxBatch {
		t.maxBatch = to
	}
	t.shrunk = time.Now()
}

// askMetadata makes the metadata loop look at once.
func (k *Kafka) askMetadata() {
	signal(k.refresh)
}

// metadataBurst is how many forced refreshes may follow each other at once, after
// a time without any. A start needs three: for the cluster, for the topics that are
// expected, and for the topic of the first record if it is not among those.
const metadataBurst = 4

// watchMetadata keeps topics, partitions and leaders up to date.
func (k *Kafka) watchMetadata(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	burst := metadataBurst
	for attempt := 1; ; attempt++ {
		select {
		case <-ctx.Done():
			return nil
		case <-k.refresh:
		case <-timer.C:
			burst = metadataBurst
		}
		wait := k.timing.metadata
		switch incomplete, err := k.updateMetadata(ctx); {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			v := client.Classify(err)
			k.contact.onFailure(&k.contact.outage, v, err)
			k.allowTime()
			if v.Class == client.Passing && v.Reason != client.ReasonAnotherCluster {
				k.client.FallBackToAdvertised()
			}
			wait = k.timing.Backoff(v.Class, attempt)
		default:
			attempt = 0
			if incomplete {
				wait = k.timing.metadataRetry
			}
		}
		if burst > 0 {
			burst--
		} else if retry.Wait(ctx, k.timing.metadataFloor) != nil {
			return nil
		}
		timer.Reset(wait)
	}
}

// updateMetadata asks for all our topics. It reports whether something is
// missing that should be looked for again soon. What it learned before an error
// counts.
func (k *Kafka) updateMetadata(ctx context.Context) (incomplete bool, err error) {
	k.mu.Lock()
	k.beat, k.probed = time.Now(), 0
	names, stuck := k.lookahead.topicsToLookUp(k.topics), k.isStuck()
	k.mu.Unlock()
	if stuck {
		call, cancel := context.WithTimeout(ctx, k.timing.protect.Step)
		k.client.SwitchBroker(call)
		cancel()
	}
	var s survey
	for _, piece := range client.ChunkTopics(names) {
		if err = k.survey(ctx, piece, &s); err != nil {
			break
		}
	}
	if s.stale {
		k.client.CloseIdle() // the next one asks any broker
	}
	if len(s.missing) > 0 {
		// The others come next time, so that leaders are looked at in between.
		k.createTopics(ctx, s.missing[:min(len(s.missing), createAtOnce, k.left())])
		k.askMetadata()
	}
	if len(s.asked) > 0 {
		k.client.AutoCreateTopics(ctx, s.asked)
		k.askMetadata()
	}
	k.settleKnown()
	k.mu.Lock()
	k.quarantineBlocked()
	k.mu.Unlock()
	return k.registrar.registerNew(ctx) || s.incomplete, err
}

// survey is what came of asking for all topics, piece by piece.
type survey struct {
	missing    []string // to be created
	asked      []string // to be asked for so that the broker creates them
	incomplete bool
	acquainted bool
	stale      bool // the broker that was asked lags behind others
}

// survey asks for some topics and takes over what the cluster says of them, and of
// its brokers.
func (k *Kafka) survey(ctx context.Context, names []string, s *survey) error {
	var resp *metadata.Response
	err := k.client.Timeout.Ask(ctx, func(call context.Context) (err error) {
		resp, err = k.client.Metadata(call, names)
		return err
	})
	if err != nil {
		return err
	}
	k.allowTime()
	if !s.acquainted {
		s.acquainted = true
		k.client.SyncBrokers(ctx, resp.Brokers)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.contact.onResponse()
	for _, b := range k.brokers {
		if b.doubtful {
			b.doubtful = false
			b.wakeSenders()
		}
	}
	k.client.SetAdvertised(client.Addresses(resp.Brokers))
	for _, b := range resp.Brokers {
		if k.brokers[b.NodeID] == nil && !k.closed {
			k.addBroker(ctx, b.NodeID)
		}
	}
	for i := range resp.Topics {
		m := &resp.Topics[i]
		t, code := k.topics[m.Name], kafka.Error(m.ErrorCode)
		switch {
		case t == nil && k.lookahead.topics[m.Name]:
			s.incomplete = k.addLookedUp(m, resp.Brokers) || s.incomplete
		case t == nil:
		case code != 0 && t.unused():
			delete(k.topics, t.name)
		case code != 0:
			s.incomplete, t.epochs = true, nil // it may be created again
			k.prechecker.require(t)
			t.unknown = code == kafka.UnknownTopicOrPartition || code == kafka.TopicAuthorizationFailed
			if code == kafka.UnknownTopicOrPartition && k.mayCreate() {
				if t.needed() && time.Now().After(t.next) {
					s.missing = append(s.missing, t.name)
				}
				continue
			}
			if code == kafka.UnknownTopicOrPartition && k.opt.Topics.Ask && time.Now().After(t.next) {
				t.next = time.Now().Add(askEvery)
				s.asked = append(s.asked, t.name)
			}
			t.uncreatable = false
			k.holdTopic(t, code)
		default:
			s.incomplete = k.updateTopic(t, m.Partitions, resp.Brokers) || s.incomplete
			s.stale = s.stale || !t.older.IsZero()
		}
	}
	return nil
}

// askEvery is how often a missing topic is asked for.
const askEvery = time.Second

// updateTopic takes over what the cluster says of a topic's partitions. The mutex is held.
func (k *Kafka) updateTopic(t *topic, partitions []metadata.ResponsePartition, brokers []metadata.ResponseBroker) (incomplete bool) {
	k.losses.onTopicFound(t.name)
	if time.Since(t.shrunk) > t.shrunkFor {
		t.maxBatch = 0
	}
	if t.changed(partitions) {
		k.prechecker.require(t)
	}
	if t.isStaleMetadata(partitions, k.timing.metadata) {
		t.countDoubted = t.countDoubted || len(partitions) != len(t.lanes)
		return true
	}
	if t.hold != nil && !t.heldForLoss() && !k.progress.isRefused(t) {
		k.log.Info("topic unblocked", zap.String("topic", t.name))
		k.holds.endTopic(t)
	}
	t.tries, t.next, t.unknown, t.uncreatable = 0, time.Time{}, false, false
	k.lossHolds.apply(t)
	leaders := make([]int32, len(partitions))
	for i := range leaders {
		leaders[i] = -1
	}
	ways, synced := make(map[int32]*problem.Remedy), make(map[int32]client.Replicas) // ways to a leader
	for i := range partitions {
		p := &partitions[i]
		if p.PartitionIndex < 0 || int(p.PartitionIndex) >= len(leaders) {
			return true // a list with holes: the cluster has not settled yet
		}
		if len(p.IsrNodes) < len(p.ReplicaNodes) || len(p.ReplicaNodes) == 1 {
			synced[p.PartitionIndex] = client.ReplicasOf(p)
		}
		code := kafka.Error(p.ErrorCode)
		if (code == 0 || code == kafka.ReplicaNotAvailable) && client.HasBroker(brokers, p.LeaderID) {
			leaders[p.PartitionIndex] = p.LeaderID
		}
		if leaders[p.PartitionIndex] < 0 {
			incomplete, ways[p.PartitionIndex] = true, client.LeaderHint(p.ReplicaNodes, brokers)
		}
	}
	if len(leaders) == 0 {
		return true
	}
	if len(leaders) >= len(t.lanes) {
		t.fewer = time.Time{}
	} else {
		// Only a topic created again has fewer partitions than before, but so says
		// also a broker that lags behind: believe it when it lasts.
		if t.fewer.IsZero() {
			t.fewer = time.Now()
		}
		if time.Since(t.fewer) < k.timing.metadata {
			for len(leaders) < len(t.lanes) {
				ways[int32(len(leaders))] = problem.Do("no action is needed: the cluster now reports %d partitions for the topic, and walpost adopts that count in a few seconds",
					len(partitions))
				leaders = append(leaders, -1)
			}
			incomplete = true
		}
	}
	t.partCount, t.countDoubted = len(leaders), len(leaders) != len(partitions)
	if t.partCount != len(t.lanes) {
		if len(t.lanes) > 0 && !t.repartitioning {
			k.log.Warn("partition count changed", zap.String("topic", t.name),
				zap.Int("from", len(t.lanes)), zap.Int("to", t.partCount))
		}
		t.repartitioning = true
	}
	if t.repartitioning && !k.repartition(t) {
		incomplete = true
	}
	for i, l := range t.lanes {
		if i < len(leaders) && l.leader != leaders[i] {
			if l.leader < 0 {
				l.aside, t.partitionsBack = false, true
			}
			l.leader, l.leaderChanged = leaders[i], time.Now()
			if l.state == delayed && l.leader >= 0 {
				l.state = idle // what it waits for has happened
			}
		}
		l.toLeader, l.replicas = ways[l.partition], synced[l.partition]
		k.offer(l)
	}
	return incomplete
}

// isStaleMetadata reports whether a response has older leader epochs than the known ones, as from a broker
// that is cut off. After grace they are accepted, because a recreated topic starts its epochs again.
func (t *topic) isStaleMetadata(partitions []metadata.ResponsePartition, grace time.Duration) bool {
	older := slices.ContainsFunc(partitions, func(p metadata.ResponsePartition) bool {
		epoch, known := t.epochs[p.PartitionIndex]
		return p.ErrorCode == 0 && known && p.LeaderEpoch < epoch
	})
	if older {
		if t.older.IsZero() {
			t.older = time.Now()
		}
		if time.Since(t.older) < grace {
			return true
		}
	}
	t.older = time.Time{}
	if t.epochs == nil {
		t.epochs = make(map[int32]int32, len(partitions))
	}
	for _, p := range partitions {
		if p.ErrorCode == 0 {
			t.epochs[p.PartitionIndex] = p.LeaderEpoch
		}
	}
	return false
}

// repartition spreads everything that is queued over the partitions that there are
// now. It reports false while a batch is not settled. The mutex is held.
func (k *Kafka) repartition(t *topic) bool {
	for i, l := range t.lanes {
		if i >= t.partCount && l.state != sending && l.begun() {
			// The topic was created again with fewer partitions: whatever an unknown
			// batch left behind is gone with the old one.
			k.bumpEpoch(l)
		}
		if l.state == sending || l.maybeStored > 0 {
			return false
		}
	}
	old := slices.Clone(t.lanes)
	for _, l := range t.missingPartitions {
		old = append(old, l)
	}
	queues := make([]queue, 0, len(old)+1)
	for _, l := range old {
		queues = append(queues, l.queue)
		if l.queue.count > 0 {
			k.buffer.queues--
		}
		l.queue = queue{}
		l.limit, l.headRefused = 0, false
		if l.state == delayed || l.state == ready {
			l.state = idle
		}
		k.holds.endLane(l)
	}
	queues = append(queues, t.waiting)
	if t.waiting.count > 0 {
		k.buffer.queues--
	}
	t.waiting = queue{}
	t.missingPartitions = nil
	for len(t.lanes) < t.partCount {
		t.lanes = append(t.lanes, &lane{topic: t, partition: int32(len(t.lanes)), leader: -1})
	}
	t.lanes = t.lanes[:t.partCount]
	t.repartitioning = false
	t.partitionsBack = true // keys in quarantine may belong to another partition now, and theirs may be no more
	for i := range queues {
		q := &queues[i]
		for q.count > 0 {
			c := q.first()
			m, body := c.next()
			l := t.lane(m.partition, bodyKey(body))
			if i == len(queues)-1 && (k.replay.active() || len(k.quarantine.groups) > 0) && k.needsNoPlace(parse(t.name, m, body)) {
				q.free(&k.buffer.pool, c, 1, len(body))
				continue
			}
			if l.queue.count == 0 {
				k.buffer.queues++
			}
			l.queue.appendRaw(&k.buffer.pool, m, body)
			q.free(&k.buffer.pool, c, 1, len(body))
			if i == len(queues)-1 && l.noPartition && l.hold == nil && k.quarantine.Keep != nil {
				k.holdMissingPartition(l) // at once, so that the later records of its key go behind it
			}
		}
	}
	for n, l := range t.missingPartitions {
		if l.queue.count > 0 {
			k.holdMissingPartition(l)
		} else {
			delete(t.missingPartitions, n) // what was for it is in Kafka already
		}
	}
	return true
}

// needsNoPlace says whether a record that has waited for its partition is in Kafka already, or goes into quarantine.
// The mutex is held.
func (k *Kafka) needsNoPlace(r *Record) bool {
	if k.isDelivered(r) {
		k.buffer.records--
		k.alreadyThere = append(k.alreadyThere, Ack{Tx: r.Tag.Tx, N: 1, Topic: r.Topic, AlreadyInKafka: true})
		return true
	}
	return k.quarantine.divert(r)
}

// placeWaiting gives the records of a key that wait for new partitions to the old ones, which repartition empties first.
// The mutex is held.
func (k *Kafka) placeWaiting(t *topic, key []byte) {
	if t.waiting.count == 0 {
		return
	}
	k.buffer.takeOut(&t.waiting, t.name, func(body []byte) bool { return string(bodyKey(body)) == string(key) }, func(r *Record) {
		k.buffer.pool.used -= r.Cost()
		if k.needsNoPlace(r) {
			return
		}
		l := t.lane(r.Partition, r.Key)
		k.enqueue(&l.queue, l, r, bodySize(r))
	})
	if t.waiting.count == 0 {
		k.buffer.queues--
	}
}

// holdMissingPartition says that a record's partition does not exist. The mutex is held.
func (k *Kafka) holdMissingPartition(l *lane) {
	detail := fmt.Sprintf("the topic has %d partitions", len(l.topic.lanes))
	for l.queue.count > 0 && k.refuse(l, noSuchPartition, detail) {
	}
	if l.queue.count > 0 {
		k.holdLane(l, noSuchPartition, detail)
	}
}

// holdTopic notes that nothing of a topic can be sent. The mutex is held.
func (k *Kafka) holdTopic(t *topic, err error) {
	v := client.Classify(err)
	detail := client.ErrorText(err)
	var kind error
	if errors.Is(err, errNotCreated) {
		kind = errNotCreated
	}
	cause := k.contact.withAddresses(v)
	unreachable := t.uncreatable && (client.IsDialFailure(v.Reason) || v.Reason == client.ReasonConnection)
	if missing := client.ClassifyCode(kafka.UnknownTopicOrPartition); v.Reason == missing.Reason || t.uncreatable {
		by := problem.Do("create it (%s)", problem.Literal("kafka-topics.sh --create --topic "+shell.Quote(t.name)+" "+k.client.ToolFlags()))
		switch {
		case unreachable:
			by = cause.Hint
		case !t.uncreatable:
			detail = "the topic does not exist"
			by = problem.Do("%s, or set topics.create", by)
			if k.opt.Topics.Create && !k.mayCreate() {
				by = problem.Do("create the topic by hand if it is intended: this process has created %d topics and reached topics.create_limit", k.created)
			}
		case v.Reason == client.ClassifyCode(kafka.TopicAlreadyExists).Reason:
			detail, by = "the cluster reports the topic as missing, but refuses to create it because it already exists", v.Hint
			kind = nil
		case v.Reason == TopicDenied, v.Reason == "CLUSTER_AUTHORIZATION_FAILED":
			by = problem.Do("grant CREATE on the topic to walpost's principal, or %s", by)
		case v.Reason == client.ClassifyCode(kafka.InvalidTopic).Reason:
			by = v.Hint // Kafka refuses the name to an operator, too
		case v.Class != client.Passing:
			by = v.Hint.Or("or %s", by)
		}
		if !t.uncreatable || v.Class != client.Passing {
			v.Class = client.Permanent
		}
		// Whatever keeps us from making it, its events flow as soon as it is there.
		v.Reason, v.Hint = missing.Reason, by
	}
	if t.hold == nil {
		level := zapcore.WarnLevel
		if k.holds.topics >= MaxHolds { // the application's events decide how many topics there are
			level = k.limiter.level("topic blocked", level)
		}
		k.log.Log(level, "topic blocked", zap.String("topic", t.name), zap.String("reason", v.Reason), zap.Stringer("hint", v.Hint))
		k.holds.beginTopic(t, &Hold{Topic: t.name, Partition: -1, Since: time.Now(), settledBytes: k.buffer.settledBytes})
	}
	if k.quarantine.heldTopic(t.name) { // its records go there from now on
		k.quarantine.why[t.name] = v.Reason
	}
	t.hold.Class, t.hold.Reason = v.Class, v.Reason
	t.hold.Attempts++
	if unreachable { // the quarantine goes by the hold's reason, and the operator by the error's
		v = cause
	}
	t.hold.Err = &client.Error{Topic: t.name, Partition: -1, Verdict: v, Detail: detail, Kind: kind}
}

// mayCreate says whether another topic may be made. The application's events decide about the
// names, and a cluster takes only so many topics. The mutex is held.
func (k *Kafka) mayCreate() bool {
	p := &k.opt.Topics
	return p.Create && (p.Most == 0 || k.created < p.Most)
}

// left is how many topics may be made.
func (k *Kafka) left() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.opt.Topics.Most == 0 {
		return createAtOnce
	}
	return max(k.opt.Topics.Most-k.created, 0)
}

// createAtOnce bounds the topics of one request: a controller refuses what makes
// more than 10,000 partitions at once.
const createAtOnce = 50

// createTopics makes missing topics in one request.
func (k *Kafka) createTopics(ctx context.Context, names []string) {
	if len(names) == 0 {
		return
	}
	call, cancel := context.WithTimeout(ctx, k.client.Timeout.Allowed())
	defer cancel()
	policy := &k.opt.Topics
	configs := make([]kafka.TopicConfig, len(names))
	for i, name := range names {
		configs[i] = policy.configOf(name)
	}
	resp, callErr := k.client.API.CreateTopics(call, &kafka.CreateTopicsRequest{Topics: configs})
	moved := errors.Is(callErr, kafka.NotController)
	defer func() {
		if moved {
			k.client.RefreshBrokers(ctx)
		}
	}()
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range names {
		err := callErr
		if err == nil {
			err = resp.Errors[name]
		}
		if err == nil {
			k.created++
			k.log.Info("topic created", zap.String("topic", name))
		}
		t := k.topics[name]
		if err == nil || t == nil { // see forgetMissing
			continue
		}
		moved = moved || errors.Is(err, kafka.NotController)
		if t.tries++; t.tries == 1 {
			t.firstTry = time.Now()
		}
		t.next = time.Now().Add(k.timing.Backoff(client.Classify(err).Class, t.tries))
		if errors.Is(err, kafka.TopicAlreadyExists) && time.Since(t.firstTry) < 3*k.timing.metadata {
			continue // the broker that was asked for it may not know of it yet: one that has just started takes seconds
		}
		t.uncreatable = true
		k.holdTopic(t, fmt.Errorf("%w: %w", errNotCreated, err))
	}
}

// PartitionCounts returns the number of partitions of each topic whose metadata the sink has.
func (k *Kafka) PartitionCounts() map[string]int {
	k.mu.Lock()
	defer k.mu.Unlock()
	counts := make(map[string]int, len(k.topics))
	for _, t := range k.topics {
		if t.partCount > 0 && !t.countDoubted {
			counts[t.name] = t.partCount
		}
	}
	return counts
}
