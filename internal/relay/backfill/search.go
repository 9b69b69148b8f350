package backfill

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/zone"
)

const (
	// offsetsAge is the least age of a new gap's offsets, and the allowance for clocks that differ.
	offsetsAge = time.Minute
	// newestRecords is how many records of each partition a search reads at least, in case the rows' times mislead.
	newestRecords = 1000
	// assumedRetention applies to a topic that deletes by size or does not reveal its configuration.
	assumedRetention = time.Hour
)

// Survey describes the rows that a backfill would send from one table.
type Survey struct {
	Topics  map[string]bool
	Written time.Time // when the oldest row was written; zero if no column records that
	Stamped time.Time // the oldest timestamp of their records
	// LacksZone reports that Written is a local time of an unknown zone, read as UTC.
	LacksZone bool
}

// search is where Kafka may have the rows of one table.
type search struct {
	Survey
	table string
	// likely reports that the rows were probably published: from an earlier table of this name, or by another slot or cursor.
	likely bool
	// recent reports that the rows are younger than the gaps' offsets. Rows without a time count as recent unless likely is set.
	recent bool
	from   time.Time // zero: the topics' beginning
}

// planSearch extends the scan to the topics of each table's rows, from the time of its oldest row. An automatic backfill
// leaves out a table for which that cannot show which rows were published.
func (j *Job) planSearch(ctx context.Context) error {
	searches, err := j.surveyTables(ctx)
	if err != nil {
		return err
	}
	slices.SortFunc(searches, func(a, b search) int { return b.from.Compare(a.from) }) // so that the oldest table exceeds the limit
	topics := make(map[string]bool)
	all := dedup.Since{Records: newestRecords}
	var margin time.Duration // checkSearch ignores it, so that an unknown zone keeps no table from being sent
	for _, s := range searches {
		if !j.asked() && (s.likely || !s.recent) {
			why, err := j.checkSearch(ctx, s, topics)
			if err != nil {
				return err
			}
			if why != "" {
				j.Unread[s.table] = &problem.Error{
					Text: "nothing was sent from " + s.table + ", because its rows may have been published before, and " + why,
					Fix:  problem.Do("%q publishes the rows that it does not find in Kafka; --from TIME leaves out older ones", walpost.RecoverAll),
					Err:  ErrNeedsFrom,
				}
				continue
			}
		}
		maps.Copy(topics, s.Topics)
		all.Time = s.from
		if s.LacksZone {
			margin = zone.MaxAhead
		}
	}
	if len(topics) == 0 {
		return nil
	}
	if !all.Time.IsZero() {
		all.Time = all.Time.Add(-margin)
	}
	whole := j.Scan.Whole
	all.All = whole != nil || all.Time.IsZero()
	all.Topics = func(name string) bool { return topics[name] || whole != nil && whole.Topics(name) }
	j.Scan.Whole = &all
	j.Scan.AnyProducer = true
	return nil
}

// surveyTables returns a search for each table with rows that the gaps' offsets do not cover. They cover a table that only
// this slot has read, since before the gaps.
func (j *Job) surveyTables(ctx context.Context) (searches []search, err error) {
	if j.WasPublished() || j.Tables == nil && j.fromDump() {
		return nil, nil // planScan reads these topics whole
	}
	call, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	saved, err := j.opt.Store.Load(call)
	if err != nil {
		return nil, err
	}
	saved = cmp.Or(saved, &checkpoint.Checkpoint{})
	gap := j.oldest()
	for _, t := range j.tables {
		table := stored.Table{OID: t.def.OID, Name: t.def.PublishedAs().String()}
		others, err := j.otherSlots(ctx, table.String())
		if err != nil {
			return nil, err
		}
		known := j.wasStreamed(table, saved.Gaps)
		if !j.HasTable(t.def) || known && j.Tables == nil && len(others) == 0 {
			continue
		}
		s := search{table: table.Name, likely: !known && (Replaces(saved.Tables, table) || len(others) > 0)}
		if s.Survey, err = j.rows.Survey(ctx, t.def); err != nil {
			return nil, err
		}
		if len(s.Topics) > 0 {
			s.setStart(gap)
			searches = append(searches, s)
		}
	}
	return searches, nil
}

// wasStreamed reports whether this slot published a table before the plan's gaps, so that the rows to send are new events
// and not a restored history.
func (j *Job) wasStreamed(table stored.Table, open []checkpoint.Gap) bool {
	lists := func(g checkpoint.Gap) bool {
		_, found := stored.FindTable(g.Entries, table.OID)
		return found
	}
	if j.ofAnyAge() || !lists(j.oldest()) {
		return false
	}
	undecided := slices.ContainsFunc(open, func(g checkpoint.Gap) bool { return Limited(g) && g.Backfill.Ended() && awaitsBackfill(g) && lists(g) })
	return !undecided && (j.hasOlder[table.OID] || !Replaces(j.oldest().Entries, table))
}

// setStart decides from which time Kafka is searched.
func (s *search) setStart(gap checkpoint.Gap) {
	oldest := s.Written
	s.recent = gap.NotedAt.Sub(oldest) < offsetsAge || oldest.IsZero() && !s.likely
	if oldest.IsZero() && !s.likely && gap.NewTables {
		oldest = gap.NotedAt
	}
	if s.Stamped.Before(oldest) {
		oldest = s.Stamped
	}
	if !oldest.IsZero() {
		s.from = oldest.Add(-offsetsAge)
	}
}

// Replaces reports whether the entries have another table of this one's name.
func Replaces(entries []string, table stored.Table) bool {
	return slices.ContainsFunc(entries, func(entry string) bool {
		was, _ := stored.ParseTable(entry)
		return was.Name == table.Name && was.OID != table.OID
	})
}

// checkSearch returns why a search would miss published rows, or "". others are the topics that the scan reads anyway.
func (j *Job) checkSearch(ctx context.Context, s search, others map[string]bool) (why string, err error) {
	since := dedup.Since{Time: s.from, All: s.from.IsZero(), Topics: func(name string) bool { return s.Topics[name] || others[name] }}
	starts, err := j.opt.Kafka.OffsetsSince(ctx, since)
	if err != nil || len(starts) == 0 {
		return "", err
	}
	ends, err := j.opt.Kafka.OffsetsSince(ctx, dedup.Since{Topics: since.Topics, Time: j.opt.Now().AddDate(100, 0, 0)})
	if err != nil {
		return "", err
	}
	var records int64
	for p, start := range starts {
		records += ends[p] - start
		since.Records = max(since.Records, ends[p]-start+newestRecords)
	}
	if records+int64(len(starts)) > dedup.DefaultMaxEvents { // OffsetsSince rounds each partition's share of the limit down
		return fmt.Sprintf("the search for them would exceed %d records", dedup.DefaultMaxEvents), nil
	}
	earlier, err := j.opt.Kafka.OffsetsSince(ctx, since)
	if err != nil {
		return "", err
	}
	topics, err := j.opt.Kafka.DescribeTopics(ctx, slices.Collect(maps.Keys(s.Topics)))
	if err != nil {
		return "", err
	}
	offsets := j.offsets()
	age := j.opt.Now().Sub(s.Written)
	for p, start := range starts {
		topic := topics[p.Topic]
		// A partition reaches back far enough if it has deleted nothing, or has a record from before the rows.
		reaches := start == 0 || earlier[p] < start || s.recent && start <= offsets[p]
		if s.likely {
			reaches = reaches && (s.recent || !topic.Compacted)
		} else { // an idle partition has no such record, and must not stop a new table
			reaches = reaches || (topic.Keeps == 0 || age < topic.Keeps) && (topic.Unknown == nil && !topic.Bounded || age < assumedRetention)
		}
		if s.Topics[p.Topic] && !reaches {
			return "topic " + p.Topic + " may have deleted their records", nil
		}
	}
	return "", nil
}
