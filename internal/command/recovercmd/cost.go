package recovercmd

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/internal/relay/snapshot"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/tablescan"
)

// The limits of an estimate. An event takes about 100 bytes of memory.
const (
	costTime   = 30 * time.Second // for each read of Kafka
	costEvents = 1_000_000
)

// Cost is what the backfills of recover would send if they ran at this moment.
type Cost struct {
	Events int64 `json:"events"`
	// Again are those that Kafka has. They follow a missing event of their key, so that the newest comes last.
	Again int64 `json:"again"`
	// BehindNewer are those that Kafka lacks while it has a newer event of their key.
	BehindNewer int64 `json:"behind_newer"`
}

// Estimate holds what computing a Cost needs. Conn is for it alone.
type Estimate struct {
	Config     *config.Config
	Conn       *pgx.Conn
	Outbox     *tables.Outbox
	Translator route.Translator
	Kafka      *dedup.Reader

	inKafka map[[16]byte]bool // by digest, for every row read so far
}

// candidate is a row of a backfill.
type candidate struct {
	digest [16]byte
	key    uint64 // a hash of what its order is kept for
}

// Cost plans the backfills as the relay does, and compares their rows with Kafka. The error is a
// *backfill.UndecidedError if the relay would send nothing before an operator has chosen the rows.
func (e *Estimate) Cost(ctx context.Context, gaps []checkpoint.Gap) (cost Cost, err error) {
	e.inKafka = make(map[[16]byte]bool)
	store := checkpoint.NewStore(e.Conn.Config(), e.Config.Postgres.Slot, e.Conn.Config().RuntimeParams["application_name"])
	defer store.Close(context.WithoutCancel(ctx))
	for gaps = slices.Clone(gaps); len(gaps) > 0; {
		plan, _ := backfill.Next(gaps)
		plan.Gaps[0].Asked = true
		list, err := e.compare(ctx, plan, store)
		if err != nil {
			return Cost{}, err
		}
		cost.add(list, e.inKafka)
		gaps = slices.DeleteFunc(gaps, func(g checkpoint.Gap) bool {
			return slices.ContainsFunc(plan.Gaps, func(planned checkpoint.Gap) bool { return planned.ID == g.ID })
		})
	}
	return cost, nil
}

// add counts one backfill, and then marks its rows as in Kafka. As in the sink, a key is sent from its first missing event on.
func (c *Cost) add(list []candidate, inKafka map[[16]byte]bool) {
	missing := make(map[uint64]int64) // for the keys being sent: the events missing since the last one that Kafka has
	for _, row := range list {
		n, sending := missing[row.key]
		switch {
		case !inKafka[row.digest]:
			c.Events++
			missing[row.key] = n + 1
		case sending:
			c.Events, c.Again, c.BehindNewer = c.Events+1, c.Again+1, c.BehindNewer+n
			missing[row.key] = 0
		}
	}
	for _, row := range list {
		inKafka[row.digest] = true
	}
}

// compare returns a plan's rows in their order, and marks those that Kafka has.
func (e *Estimate) compare(ctx context.Context, plan backfill.Plan, store backfill.Store) (list []candidate, err error) {
	tables, err := snapshot.Preview(ctx, e.Conn, e.Config, e.Outbox, e.Translator, plan)
	if err != nil {
		return nil, err
	}
	defer tables.Close(context.WithoutCancel(ctx))
	job, err := backfill.Prepare(ctx, plan, tables, backfill.Options{Store: store, Kafka: timedReader{e.Kafka}, Topics: e.Outbox.Topics, Log: zap.NewNop(), Now: time.Now})
	if err != nil {
		return nil, err
	}
	if len(job.Gaps) == 0 && !slices.ContainsFunc(tables.Tables(), job.HasTable) {
		why := job.Failures[0].Why
		if stored.ParseGapProblem(stored.Explain(why)).NeedsFrom {
			return nil, &backfill.UndecidedError{Doubt: why}
		}
		return nil, why
	}
	reuse, err := e.Outbox.Reuse(ctx, e.Conn, e.Translator)
	if err != nil {
		return nil, err
	}
	topics, seed := make(map[string]bool), maphash.MakeSeed()
	hasher, ids := dedup.NewHasher(), route.SchemaIDsOf(e.Translator)
	if err := e.eachRecord(ctx, tables, job.Selection, func(r *sink.Record) error {
		if len(list) == costEvents || len(e.inKafka) == costEvents {
			return fmt.Errorf("more than %d rows would have to be compared", costEvents)
		}
		key, _ := ids.All.Key.Cut(r.Key)
		row := candidate{sink.Digest(r), maphash.String(seed, fmt.Sprint(r.Topic, " ", r.Partition, " ", string(key)))}
		if route.LacksSchema(e.Translator) || ids.Redundant != (codec.SchemaIDs{}) {
			row.digest = hasher.SumWithout(route.ContentOf(r), ids.All)
		}
		if reuse.Affects(r) {
			row.digest = dedup.Digest{} // no record has it: the backfill sends the row whatever Kafka has
		}
		list, topics[r.Topic] = append(list, row), true
		if _, known := e.inKafka[row.digest]; !known {
			e.inKafka[row.digest] = false
		}
		return nil
	}); err != nil || len(list) == 0 {
		return nil, err
	}
	tables.Close(ctx) // an open snapshot holds vacuum back

	scan := dedup.ScanOptions{Topics: func(name string) bool { return topics[name] }, Offsets: make(map[dedup.Partition]int64)}
	for p, offset := range job.Scan.From {
		if job.Scan.Whole == nil {
			scan.Offsets[p] = offset
		}
	}
	ctx, cancel := context.WithTimeout(ctx, costTime)
	defer cancel()
	var mu sync.Mutex
	_, err = e.Kafka.Scan(ctx, scan, func(records []dedup.Record) error {
		mu.Lock()
		defer mu.Unlock()
		for i := range records {
			content := dedup.ContentOf(records[i].Topic, &records[i].Record)
			digest := hasher.Sum(content)
			if _, wanted := e.inKafka[digest]; !wanted && ids.All != (codec.SchemaIDs{}) {
				digest = hasher.SumWithout(content, ids.All)
			}
			if _, wanted := e.inKafka[digest]; wanted {
				e.inKafka[digest] = true
			}
		}
		return nil
	})
	return list, explainTimeout(ctx, err)
}

// eachRecord gives the records of the selected rows, as operators have decided on them. A row that would be quarantined is left out.
func (e *Estimate) eachRecord(ctx context.Context, preview backfill.Rows, selected backfill.Selection, each func(*sink.Record) error) error {
	translator, store := e.Translator, checkpoint.DecisionReader{Conn: e.Conn, Slot: e.Config.Postgres.Slot}
	decisions, err := quarantine.ReadDecisions(ctx, store, translator)
	if err != nil {
		return pg.Describe(err)
	}
	set, err := e.Outbox.Resolve(ctx, e.Conn, tables.ForBackfill)
	if err != nil {
		return err
	}
	for _, def := range preview.Tables() {
		if !selected.HasTable(def) {
			continue
		}
		maker, err := rows.NewMaker(ctx, translator, def, set.FormerNames())
		if err != nil {
			return err
		}
		change := &maker.Change
		maker.Snapshot, change.Transaction.CommitTime = true, time.Now()
		var record sink.Record
		if err := preview.Rows(ctx, def, func(row [][]byte, long *tablescan.Long) error {
			publish, err := maker.Record(row, long, &record)
			if event.IsRegistryAway(err) {
				return err
			}
			if err != nil || !publish {
				return nil
			}
			r := &record
			if !decisions.Empty() {
				name := checkpoint.EventName{Table: translator.Tables()[r.Tag.Source], ID: route.EventID(translator, r.Headers)}
				decision, err := decisions.LookupOrDrop(ctx, store, decisions.Row(name, change, r))
				if err != nil || decision.Dropped {
					return err
				}
				if decision.Replacement != nil {
					r = quarantine.RecordOf(decision.Replacement)
				}
			}
			if !selected.HasTopic(r.Topic) {
				return nil
			}
			return each(r)
		}); err != nil {
			return err
		}
	}
	return nil
}

// whyNoCost words an error of an estimate.
func whyNoCost(err error) string {
	if undecided, ok := errors.AsType[*backfill.UndecidedError](err); ok {
		return "nothing is sent until you select rows with --from: " + undecided.Doubt.Text
	}
	return err.Error()
}

// explainTimeout replaces the error of a read of Kafka that has exceeded costTime.
func explainTimeout(ctx context.Context, err error) error {
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("the topics could not be read within %s", costTime)
	}
	return err
}

// timedReader limits each read to costTime. A command's reader otherwise waits for Kafka until its context ends.
type timedReader struct{ *dedup.Reader }

func (r timedReader) OffsetsSince(ctx context.Context, s dedup.Since) (map[sink.Partition]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, costTime)
	defer cancel()
	offsets, err := r.Reader.OffsetsSince(ctx, s)
	return offsets, explainTimeout(ctx, err)
}

func (r timedReader) DescribeTopics(ctx context.Context, topics []string) (map[string]dedup.TopicInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, costTime)
	defer cancel()
	infos, err := r.Reader.DescribeTopics(ctx, topics)
	return infos, explainTimeout(ctx, err)
}
