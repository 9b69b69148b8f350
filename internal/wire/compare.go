package wire

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/audit"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Compare reads the outbox tables and their topics, and says what differs. Of opt it takes what to
// compare. The connection is for it alone. For an error with a report, see verify.Run.
func Compare(ctx context.Context, cfg *config.Config, readFile func(string) ([]byte, error), conn *pgx.Conn, outbox *tables.Outbox, opt verify.Options) (*verify.Report, error) {
	if outbox.NoID {
		return nil, &problem.Error{
			Text: "the tables cannot be compared with Kafka: a connector transform drops the id header, which identifies events in Kafka",
			Fix:  problem.Plain("remove id from the headers of DropHeaders; events that are already published will still lack it"),
		}
	}
	set, err := outbox.Resolve(ctx, conn, tables.ForHistory)
	if err != nil {
		return nil, err
	}
	if opt.Translator, err = outbox.NewComparingTranslator(); err != nil {
		return nil, err
	}
	opt.Conn, opt.Timed, opt.Beside = conn, outbox.Timed, outbox.Connector
	opt.Tables, opt.Were, opt.LeftOut = set.Readable(), set.FormerNames(), set.LeftOut()
	if opt.Root != 0 {
		opt.Tables = slices.DeleteFunc(opt.Tables, func(def *catalog.Definition) bool { return def.OID != opt.Root })
		if len(opt.Tables) == 0 {
			return nil, cmp.Or(opt.LeftOut.Err(), errors.New("the partition's table is not an outbox any more"))
		}
	}
	opt.Shared = opt.Shared || len(opt.LeftOut) > 0 // their records would count as having no row
	if opt.Written, err = checkpoint.WrittenTopics(ctx, conn, cfg.Postgres.Slot); err != nil && !pg.IsMissingTable(err) {
		return nil, err
	}
	listed, err := checkpoint.ListKafkaOnly(ctx, conn, cfg.Postgres.Slot)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, err
	}
	opt.NewerTopics = diagnose.NotCompared(listed)
	opt.SearchPending = diagnose.SearchPending(listed)
	for _, e := range listed {
		if e.Events > 0 && !slices.Contains(opt.Written, e.Topic) { // the topic is newer than a restored checkpoint
			opt.Written = append(opt.Written, e.Topic)
		}
	}
	if opt.Partition == "" { // otherwise only the topics of its rows matter
		opt.Topics = writtenTopics(opt.Written, outbox)
	}
	opt.InTables = func(ctx context.Context, ids []string) (map[string]bool, error) {
		there, _, err := outbox.KnownIn(ctx, conn, set, "", ids) // no slot has this name, and so no quarantine
		return there, err
	}
	kafka, err := KafkaToCompare(ctx, cfg, readFile)
	if err != nil {
		return nil, err
	}
	defer kafka.CloseIdle()
	opt.Kafka, opt.Partitioner = kafka, codec.Partitioner(cfg.Kafka.Partitioner)
	return verify.Run(ctx, opt)
}

// KafkaToCompare gives a client that only reads, once Kafka has answered. The caller calls its CloseIdle.
func KafkaToCompare(ctx context.Context, cfg *config.Config, readFile func(string) ([]byte, error)) (*dedup.Reader, error) {
	kafka, err := connection.KafkaClient(cfg, readFile, "verify")
	if err != nil {
		return nil, err
	}
	if _, err := kafka.Reach(ctx, max(answersWithin, 3*cfg.Kafka.RequestTimeout)); err != nil {
		kafka.CloseIdle()
		return nil, err
	}
	return dedup.NewReader(kafka), nil
}

// writtenTopics are those that a relay or Debezium has written for this slot, also where the
// rows are gone.
func writtenTopics(names []string, outbox *tables.Outbox) func(string) bool {
	written := make(map[string]bool)
	for _, name := range names {
		written[name] = true
	}
	return func(name string) bool {
		return written[name] || outbox.Predecessor != nil && outbox.Topics(name)
	}
}

const (
	// answersWithin is how long Kafka may take for its first answer.
	answersWithin = 30 * time.Second
	// untilConfirmed is how long it may take until everything is confirmed that was there at the start.
	untilConfirmed = 10 * time.Minute
	// aroundSaved is how far from each other clocks may be, and events from their records.
	aroundSaved = 2 * time.Minute
)

// lackingFunc returns relay.Options.CountMissing, which is nil where nothing is delivered, or where events cannot be found in Kafka.
func (w *wiring) lackingFunc() func(context.Context, time.Time, string) (int64, error) {
	if w.confirmsNothing() || w.outbox.NoID {
		return nil
	}
	return func(ctx context.Context, since time.Time, before string) (int64, error) {
		return w.countMissing(ctx, since, before, nil)
	}
}

// keepRows implements relay.Options.KeepRows.
func (w *wiring) keepRows(ctx context.Context) (release func(), err error) {
	conn, err := pg.Connect(ctx, w.hosts.Config(), w.name)
	if err != nil {
		return nil, err
	}
	release = func() { _ = conn.Close(context.WithoutCancel(ctx)) }
	if err = retention.Pause(ctx, conn); err != nil {
		release()
		return nil, pg.Describe(err)
	}
	return release, nil
}

// lackingOfPartitionFunc returns relay.Options.CountMissingIn, which is nil where nothing is delivered.
func (w *wiring) lackingOfPartitionFunc() func(context.Context, catalog.Partition) (int64, error) {
	if w.confirmsNothing() {
		return nil
	}
	return func(ctx context.Context, p catalog.Partition) (int64, error) {
		if w.outbox.NoID {
			return 0, audit.ErrNoIDs
		}
		return w.countMissing(ctx, time.Now(), p.Since, &p)
	}
}

// countMissing compares the rows of the outbox with Kafka, or those of a partition unless that is nil.
func (w *wiring) countMissing(ctx context.Context, since time.Time, before string, partition *catalog.Partition) (missing int64, err error) {
	conn, err := pg.Connect(ctx, w.hosts.Config(), w.name)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	opt := verify.Options{
		Slot: w.opt.Config.Postgres.Slot, TimeColumn: w.opt.Config.Retention.TimeColumn, From: since.Add(-aroundSaved), Margin: aroundSaved, Shared: true, Limit: 1, Since: before,
	}
	if opt.To, err = verify.ServerTime(ctx, conn); err != nil {
		return 0, err
	}
	opt.Confirmed = func(ctx context.Context) (point string, err error) {
		if point, err = slot.ConfirmedSeen(ctx, conn, opt.Slot, untilConfirmed); err == nil && point == "" {
			err = audit.ErrNotConfirmed
		}
		return point, err
	}
	if opt.PublishedBefore, err = opt.Confirmed(ctx); err != nil { // before the tables are read in vain
		return 0, err
	}
	if partition != nil {
		opt.Root = partition.Root
		if opt.Partition, err = catalog.InPartitions(ctx, conn, partition.OID); err != nil {
			return 0, pg.Describe(err)
		}
	}
	report, err := Compare(ctx, w.opt.Config, w.opt.ReadFile, conn, w.outbox, opt)
	if report != nil && report.Counts[verify.Missing] > 0 {
		return report.Counts[verify.Missing], nil // whatever else cannot be told
	}
	if err == nil && partition == nil {
		err = report.LeftOut.In(tables.Unfit, tables.Refused).Err()
	}
	return 0, err
}

// inDatabase implements relay.Options.InDatabase.
func (w *wiring) inDatabase(ctx context.Context, events []dedup.OwnEvent) (there []bool, certain bool, err error) {
	conn, err := pg.Connect(ctx, w.hosts.Config(), w.name)
	if err != nil {
		return nil, false, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return w.outbox.InDatabase(ctx, conn, events)
}

// backgroundReader implements audit.NewerTopics.Reader.
func (w *wiring) backgroundReader(ctx context.Context) (*dedup.Reader, error) {
	reader, err := KafkaToCompare(ctx, w.opt.Config, w.opt.ReadFile)
	if err == nil {
		reader.Serving = func() bool { return true } // another service's offline partition must not block the search
	}
	return reader, err
}
