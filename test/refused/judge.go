package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/command/drill/judge"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// event is a committed one, and what has become of it.
type event struct {
	number        int // from 1 on, in the order of seq
	seq           int64
	aggregateType string
	aggregateID   string
	phase         string
	committed     time.Time
	copies        int
	places        []string
	waited        time.Duration
}

// judge compares the table with the topics.
func (a *arena) judge(ctx context.Context) error {
	events, err := a.events(ctx)
	if err != nil {
		return err
	}
	j, bare := judge.New(len(events)), 0
	if err := a.records(ctx, func(r *kgo.Record) {
		e := events[header(r, "id")]
		if e == nil {
			j.Record("", 0)
			return
		}
		e.copies++
		e.places = append(e.places, fmt.Sprintf("%s/%d@%d", r.Topic, r.Partition, r.Offset))
		if header(r, "event_type") != e.phase || header(r, "occurred_at") == "" {
			bare++
		}
		e.waited = r.Timestamp.Sub(e.committed)
		j.Record(fmt.Sprint(r.Topic, "/", r.Partition, "/", string(r.Key)), e.number)
	}); err != nil {
		return err
	}
	lost, twice, disorder, strange := 0, 0, j.Count(judge.Late), j.Count(judge.Stranger)
	waits := map[string][]time.Duration{}
	for id, e := range events {
		switch {
		case e.copies == 0:
			if lost++; lost <= 20 {
				a.say("missing: %s, number %d, %s %s, committed %s", id, e.seq, e.aggregateType, e.aggregateID, e.committed.UTC().Format("15:04:05.000"))
			}
		case e.copies > 1:
			if twice++; twice <= 20 {
				a.say("more than once: %s, number %d, %s %s, committed %s, at %s", id, e.seq, e.aggregateType, e.aggregateID, e.committed.UTC().Format("15:04:05.000"), strings.Join(e.places, " "))
			}
		}
		if n, err := strconv.Atoi(e.aggregateID); err == nil && e.aggregateType == "order" && !hit(n) {
			waits[e.phase] = append(waits[e.phase], e.waited)
		}
	}
	a.waits(waits)
	a.slow(events)
	a.say("%d events were committed: %d missing in Kafka, %d more than once, %d out of their aggregate's order, %d without their headers, %d records of nobody", len(events), lost, twice, disorder, bare, strange)
	a.mu.Lock()
	kills := a.kills
	a.mu.Unlock()
	if a.opt.kill > 0 {
		a.say("the relay was killed %d times", kills)
	}
	switch {
	case lost+twice+disorder+bare+strange > 0:
		return errors.New("not every event is in Kafka once and in order; the relay's last words:\n" + a.tail())
	case a.opt.kill > 0 && kills == 0:
		return errors.New("the relay was never killed")
	}
	return nil
}

// slow says when those events were committed that had to wait: at once, when the refused ones
// came, or all the time.
func (a *arena) slow(events map[string]*event) {
	for _, phase := range []string{before, during} {
		first := time.Time{}
		for _, e := range events {
			if e.phase == phase && (first.IsZero() || e.committed.Before(first)) {
				first = e.committed
			}
		}
		seconds, total := map[int]int{}, 0
		for _, e := range events {
			if n, err := strconv.Atoi(e.aggregateID); err == nil && e.aggregateType == "order" && !hit(n) && e.phase == phase && e.waited > 100*time.Millisecond {
				seconds[int(e.committed.Sub(first).Seconds())]++
				total++
			}
		}
		var when []string
		for _, s := range slices.Sorted(maps.Keys(seconds)) {
			when = append(when, fmt.Sprintf("%d (%d)", s, seconds[s]))
		}
		a.say("%s: %d of them waited for more than 100 ms, which were committed in seconds %s", strings.ToLower(phase), total, strings.Join(when, ", "))
	}
}

func (a *arena) events(ctx context.Context) (map[string]*event, error) {
	rows, err := a.db.Query(ctx, `select event_id::text, seq, aggregate_type, aggregate_id, event_type, pg_xact_commit_timestamp(xmin) from outbox_events order by seq`)
	if err != nil {
		return nil, err
	}
	events := map[string]*event{}
	var id string
	var e event
	_, err = pgx.ForEachRow(rows, []any{&id, &e.seq, &e.aggregateType, &e.aggregateID, &e.phase, &e.committed}, func() error {
		one := e
		one.number = len(events) + 1
		events[id] = &one
		return nil
	})
	return events, err
}

// records reads all topics.
func (a *arena) records(ctx context.Context, each func(*kgo.Record)) error {
	names, err := topic.List(ctx, a.kafka.Addr())
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
	type partition struct {
		topic  string
		number int32
	}
	// A relay that starts meanwhile adds ends of transactions, so each partition has its own end.
	left := map[partition]int64{}
	for _, name := range names {
		ranges, err := topic.Ranges(ctx, a.kafka.Addr(), name)
		if err != nil {
			return err
		}
		for n, r := range ranges {
			if r.End > r.Start {
				left[partition{name, int32(n)}] = r.End
			}
		}
	}
	// franz-go knows of append times, and counts the ends of transactions.
	client, err := kgo.NewClient(kgo.SeedBrokers(a.kafka.Addr()...), kgo.ConsumeTopics(names...), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.KeepControlRecords())
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for len(left) > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				each(r)
			}
			if p := (partition{r.Topic, r.Partition}); r.Offset+1 >= left[p] {
				delete(left, p)
			}
		})
	}
	return nil
}

func header(r *kgo.Record, name string) string {
	for _, h := range r.Headers {
		if h.Key == name {
			return string(h.Value)
		}
	}
	return ""
}

// waits prints what the events of the other aggregates have waited for.
func (a *arena) waits(by map[string][]time.Duration) {
	at := func(phase string, percent float64) float64 {
		list := by[phase]
		if len(list) == 0 {
			return math.NaN()
		}
		return float64(list[int(math.Ceil(percent/100*float64(len(list))))-1].Microseconds())/1000 + 0.5 // append times are cut to milliseconds
	}
	for phase := range by {
		slices.Sort(by[phase])
	}
	a.say("from commit to Kafka, events of the aggregates that have no refused one, in ms:")
	fmt.Fprintf(a.opt.out, "%18s %9s %9s %9s\n", "", "before", "with them", "ratio")
	for _, percent := range []float64{50, 99} {
		b, d := at(before, percent), at(during, percent)
		fmt.Fprintf(a.opt.out, "%18s %9.1f %9.1f %9.2f\n", fmt.Sprintf("p%.0f", percent), b, d, d/b)
	}
}
