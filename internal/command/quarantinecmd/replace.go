package quarantinecmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/sink"
)

// "walpost quarantine replace" gives events another topic, key or payload.

// replacing makes the new forms of events. What is nil stays.
type replacing struct {
	run        *Selected
	topic, key *string
	payload    []byte
	remaking   *rows.Remaking // for rows that have made no event; nil: none has come yet
	schemaID   codec.SchemaID // of the connector's values
	converts   bool           // payload is a column's value, which a registry's converter has to serialize
	earlier    map[int64]int  // how often each event had been replaced when the plan was made, by number; zeros are left out
	// For the plan:
	bare    bool   // an event is made of the flags alone
	moved   bool   // an event leaves its topic or its key
	joins   bool   // an event comes to a topic whose events have not waited for it
	rekeyed string // the topic in which an event comes to another key, or behind newer ones of its own
}

func (r *Selected) Replace(ctx context.Context) error {
	if err := command.RequireReason(r.flags.Reason, r.flags.Plan); err != nil {
		return err
	}
	f := &replacing{run: r, earlier: map[int64]int{}}
	if err := f.read(); err != nil {
		return err
	}
	op, events, err := r.chosen(ctx, "replace")
	if err != nil {
		return err
	}
	switch overtaken, err := r.countWith(ctx, checkpoint.NewerInKafka); {
	case err != nil:
		return err
	case overtaken > 0 && len(r.sel.Numbers) == 0:
		return &problem.Error{
			Code: cli.Findings, Err: fmt.Errorf("nothing was replaced, because for %s %w", words.Plural(overtaken, "event"), checkpoint.ErrNewerInKafka),
			Fix: problem.Do("name the events by their IDs, or select the others with --code; %s", checkpoint.ErrNewerInKafka.Remedy()),
		}
	}
	if err := f.checkFormat(); err != nil {
		return err
	}
	if op.Plan, err = f.plan(ctx); err != nil {
		return err
	}
	if err := f.refuseTopic(ctx); err != nil {
		return err
	}
	op.GivesUp = true // what they were
	return r.act(ctx, op, events, func(ctx context.Context) (string, error) {
		numbers, err := r.betweenTries(ctx, "replaced", func(db checkpoint.Beginner) ([]int64, error) { return f.store(ctx, db) })
		if other, ok := errors.AsType[*checkpoint.ReplacedError](err); ok {
			return "", &problem.Error{
				Code: cli.Findings, Err: fmt.Errorf("%w, so this command has stopped without changing that event", other),
				Fix: problem.Do("%q shows that replacement; run this command again to apply it on top", walpost.QuarantineShow.With(other.Number)),
			}
		}
		if err != nil {
			return "", err
		}
		outcome, err := r.await(ctx, numbers)
		if other := f.findOverruled(ctx, numbers); other != nil {
			return "", &problem.Error{
				Code: cli.Findings, Err: fmt.Errorf("%w, and the later replacement applies", other),
				Fix: problem.Do("%q shows that replacement and whether it is published", walpost.QuarantineShow.With(other.Number)),
			}
		}
		if e := command.Coded(err); e != nil && len(numbers) > 0 && e.Remedy() != nil {
			e.Fix = e.Remedy().Then(`The replacement is stored and used for later retries; run "replace" again to change it`)
		}
		return outcome, err
	})
}

// store stores the replacements, and returns their numbers. It stops at an event that was replaced since the plan was made.
func (f *replacing) store(ctx context.Context, db checkpoint.Beginner) (numbers []int64, err error) {
	_, _, err = f.each(ctx, func(list []checkpoint.Replacement) error {
		for i := range list {
			if list[i].TimesReplaced() > f.earlier[list[i].Number] {
				return &checkpoint.ReplacedError{Number: list[i].Number}
			}
		}
		done, err := checkpoint.Replace(ctx, db, f.run.slot, list, f.run.flags.Reason)
		numbers = append(numbers, done...)
		return err
	})
	return numbers, err
}

// findOverruled returns one of the stored replacements that another has followed. It returns nil if there is none, or
// if that cannot be read.
func (f *replacing) findOverruled(ctx context.Context, numbers []int64) *checkpoint.ReplacedError {
	times := make(map[int64]int, len(numbers))
	for _, number := range numbers {
		times[number] = f.earlier[number] + 1
	}
	other, _ := errors.AsType[*checkpoint.ReplacedError](checkpoint.CheckReplaced(ctx, f.run.Conn, f.run.slot, times))
	return other
}

// read takes the flags.
func (f *replacing) read() (err error) {
	r := f.run
	if r.flags.HasToTopic {
		f.topic = &r.flags.ToTopic
		if bad := route.Refused(r.Config.Topics.Allow, *f.topic); bad != nil {
			return cli.UsageError("--to-topic: "+bad.Error(), bad.Hint())
		}
	}
	if r.flags.HasKey {
		f.key = &r.flags.Key
	}
	if r.flags.HasPayload {
		if f.payload, err = os.ReadFile(r.flags.Payload); err != nil {
			return cli.UsageError(err.Error(), "pass a readable file to --payload")
		}
		if looksCutOff(f.payload) {
			r.Warn(r.flags.Payload+" is empty or looks like malformed JSON", problem.Do("the payload is used as it is; use --plan to check a file without publishing it"))
		}
	}
	switch {
	case f.topic == nil && f.key == nil && f.payload == nil:
		return cli.UsageError("no replacement is specified", "pass --to-topic, --key or --payload")
	case (f.key != nil || f.payload != nil) && len(r.sel.Numbers) != 1:
		return cli.UsageError("--key and --payload apply to a single event", "pass exactly one ID; only --to-topic applies to several events")
	}
	return nil
}

// refuseTopic finds a misspelt --to-topic. The events behind a replaced one would be published at once, and
// a second replace could not put it before them again. It also guards a compacted topic, as replay does. Where Kafka does not answer,
// replace goes on.
func (f *replacing) refuseTopic(ctx context.Context) error {
	r := f.run
	name := f.rekeyed
	if f.topic != nil {
		name = *f.topic
	}
	if name == "" {
		return nil
	}
	topics := r.describeTopics(ctx, name)
	switch t := topics[name]; {
	case topics == nil:
	case f.topic != nil && !t.Exists && !t.Hidden && !r.Config.Topics.Create:
		return cli.UsageError("--to-topic: topic "+name+" does not exist", "correct the name, or create the topic first")
	case f.joins || f.rekeyed != "":
		return r.refuseOverwrite(name, t)
	}
	return nil
}

// describeTopics is nil where Kafka does not answer, or is not configured.
func (r *Selected) describeTopics(ctx context.Context, names ...string) (topics map[string]dedup.TopicInfo) {
	if len(names) == 0 || len(r.Config.Kafka.Brokers) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	k, err := r.TopicReader(r.Name())
	if err == nil {
		topics, err = k.DescribeTopics(ctx, names)
		err = command.KafkaStep(k.Client, "describe the topics", k.Explain(err))
	}
	if err != nil {
		r.Warn("cannot determine whether topic "+strings.Join(names, ", ")+" exists or is compacted: "+err.Error(), nil)
		return nil
	}
	return topics
}

// refuseOverwrite refuses to publish an old event to a topic that is compacted, or may be.
func (r *Selected) refuseOverwrite(name string, t dedup.TopicInfo) error {
	switch {
	case r.flags.Overwrite || t.Empty:
	case t.Compacted:
		return &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("topic %s is compacted: an old event would overwrite any newer events of its key", name),
			Fix: problem.Plain(`add --overwrite if the key has no newer events; otherwise see "Replacing and discarding" in docs/quarantine.md`),
		}
	case t.Hidden:
		return command.CompactionUnknown(name, dedup.ErrHidden)
	case t.Unknown != nil:
		return command.CompactionUnknown(name, t.Unknown)
	}
	return nil
}

// looksCutOff is only a reason to warn: a payload may be any bytes.
func looksCutOff(payload []byte) bool {
	payload = bytes.TrimSpace(payload)
	return len(payload) == 0 || (payload[0] == '{' || payload[0] == '[') && !json.Valid(payload)
}

// plan says what becomes of the events. Where none of them can be published so, it says why.
func (f *replacing) plan(ctx context.Context) (steps []string, err error) {
	topics, types := map[string]int{}, map[string]bool{}
	n, unfit, err := f.each(ctx, func(list []checkpoint.Replacement) error {
		for i := range list {
			topics[list[i].Topic]++
			if times := list[i].TimesReplaced(); times > 0 {
				f.earlier[list[i].Number] = times
			}
			if len(types) < mostTypes {
				types[aggregateType(&list[i].Quarantined)] = true
			}
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case n == 0 && len(unfit) == 0:
		return nil, f.run.nothingSelected(ctx)
	case n == 0:
		return nil, cli.UsageError("the replacement is still not a valid event: "+cli.SingleSpaced(unfit[0].Error()), "also replace the invalid part with --to-topic, --key or --payload")
	}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		steps = append(steps, fmt.Sprintf("publish %s to topic %s, with the header walpost-replaced", words.Plural(topics[name], "replacement event"), name))
	}
	if len(f.earlier) > 0 {
		steps = append(steps, fmt.Sprintf("apply this on top of the earlier replacement of %s, whose other changes stay", words.Plural(len(f.earlier), "event")))
	}
	if f.joins && len(types) > 1 {
		steps = append(steps, fmt.Sprintf("publish events of several aggregate types to that topic, such as %q: --aggregate-type selects one", slices.Sorted(maps.Keys(types))))
	}
	if f.remaking != nil && f.converts {
		steps = append(steps, "convert the file as the row's payload; the schema registry may still refuse its schema")
	}
	if f.bare {
		steps = append(steps, "publish it with only its id header, without type, version and tenant: its row or message is not a valid event")
	}
	if f.moved {
		steps = append(steps, "publish the events blocked only by these to their original topic and key, without waiting for the replacement")
	}
	if f.joins || f.moved || f.rekeyed != "" {
		steps = append(steps, "append the replacement to its topic: newer events of the same key may be there already")
	}
	if len(unfit) > 0 {
		steps = append(steps, fmt.Sprintf("leave %d events unchanged, because they would still be invalid: %s", len(unfit), cli.SingleSpaced(unfit[0].Error())))
	}
	return steps, nil
}

// mostTypes are named in a plan.
const mostTypes = 5

// aggregateType is empty where the event has no such header.
func aggregateType(q *checkpoint.Quarantined) string {
	return string(codec.HeaderValue(q.Headers, "aggregate_type"))
}

// each gives the new forms of the selected events, some at a time. unfit says why others have
// none.
func (f *replacing) each(ctx context.Context, give func([]checkpoint.Replacement) error) (n int, unfit []error, err error) {
	sel := f.run.sel
	for {
		found, err := checkpoint.ListQuarantined(ctx, f.run.Conn, f.run.slot, sel, 100)
		if err != nil || len(found) == 0 {
			return n, unfit, err
		}
		var list []checkpoint.Replacement
		size := 0
		for i := range found {
			sel.After = found[i].ID
			switch one, err := f.form(ctx, &found[i]); {
			case err == nil && f.run.flags.OfType != "" && aggregateType(&one.Quarantined) != f.run.flags.OfType:
			case err == nil:
				list, size = append(list, one), size+len(one.Value)
			case errors.Is(err, errNoTranslation), errors.Is(err, errNotSerialized):
				return n, unfit, err
			default:
				unfit = append(unfit, err)
			}
			if size < replacedAtOnce && i < len(found)-1 {
				continue
			}
			n += len(list)
			if err := give(list); err != nil {
				return n, unfit, err
			}
			list, size = nil, 0
		}
	}
}

// replacedAtOnce bounds the new payloads in memory; one event may be larger.
const replacedAtOnce = 4 << 20

func (f *replacing) form(ctx context.Context, q *checkpoint.Quarantined) (checkpoint.Replacement, error) {
	if q.Row || f.converts { // both need the value, which a list does not have
		read, err := checkpoint.ReadQuarantined(ctx, f.run.Conn, f.run.slot, q.Number)
		if err != nil {
			return checkpoint.Replacement{}, errors.Join(errNoTranslation, err)
		}
		if read != nil {
			q = read
		}
	}
	one := checkpoint.Replacement{Quarantined: *q, SameValue: !q.Row && f.payload == nil}
	converts := f.converts
	if q.Row {
		err := f.remake(ctx, &one, converts)
		if f.mayConvertInstead(err) {
			converts = true
			err = f.remake(ctx, &one, converts)
		}
		if reject, ok := errors.AsType[*event.Reject](err); ok && reject.SchemaRefused && f.converts && f.run.flags.Plan {
			err = nil // a plan registers nothing
		}
		if errors.Is(err, errNoTranslation) || err != nil && (f.converts || f.payload == nil || f.key == nil || f.topic == nil && q.Topic == "") {
			return one, err
		}
		f.bare = f.bare || err != nil
	} else if f.converts && f.breaksFormat(q.Value) {
		return one, errNotSerialized
	}
	if f.topic != nil {
		one.Topic = *f.topic
	}
	if f.key != nil {
		one.Key, one.Partition = []byte(*f.key), sink.ByKey
	}
	if f.payload != nil && (!q.Row || !converts) {
		one.Value = f.payload
	}
	f.moved = f.moved || q.Topic != "" && (one.Topic != q.Topic || !bytes.Equal(one.Key, q.Key))
	if one.Topic == q.Topic && (!bytes.Equal(one.Key, q.Key) && len(q.Key) > 0 || q.Reason == checkpoint.NewerInKafka) {
		f.rekeyed = one.Topic
	}
	f.joins = f.joins || one.Topic != q.Topic
	return one, nil
}

// mayConvertInstead reports whether a connector has rejected a row that it may accept with the new payload in its column.
// With a schema registry checkFormat has decided that, and with a key the flags alone make the event.
func (f *replacing) mayConvertInstead(err error) bool {
	_, rejected := errors.AsType[*event.Reject](err)
	return rejected && f.run.Connector != nil && f.payload != nil && f.key == nil && f.schemaID == codec.SchemaID{}
}

// remake makes the event of a row, which needs neither the topic nor the key that are given.
func (f *replacing) remake(ctx context.Context, one *checkpoint.Replacement, convert bool) error {
	if f.remaking == nil {
		r := f.run
		if f.topic == nil { // the template makes the topic
			if err := r.RefuseOtherTopics(ctx); err != nil {
				return fmt.Errorf("%w: %w", errNoTranslation, err)
			}
		}
		translator, err := f.translation(ctx)
		if err != nil {
			return errors.Join(errNoTranslation, err)
		}
		f.remaking = &rows.Remaking{
			Translator: translator, Limit: int64(r.Config.Relay.MaxEventBytes), Key: f.key, Payload: f.payload,
			Parts: func(ctx context.Context, at checkpoint.Position) ([]byte, error) {
				return checkpoint.ReadParts(ctx, r.Conn, r.slot, at)
			},
			Connect: func(context.Context) (*pgx.Conn, func(), error) { return r.Conn, func() {}, nil },
		}
	}
	f.remaking.Convert = convert
	made, needed, err := f.remaking.Record(ctx, &one.Quarantined)
	switch {
	case err != nil:
		return err
	case !needed:
		return errors.New("this row produces no event with the current configuration")
	}
	one.Topic, one.Partition, one.Key, one.Value, one.Time = made.Topic, made.Partition, made.Key, made.Value, made.Time
	one.Headers = slices.Clone(made.Headers)
	return nil
}

// errNoTranslation says that nothing is known about rows.
var errNoTranslation = errors.New("cannot convert rows to events")

// translation is that of the relay, but for what is replaced.
func (f *replacing) translation(ctx context.Context) (route.Translator, error) {
	app, cfg := f.run.App, *f.run.Config
	if f.key != nil {
		cfg.Postgres.UnmapPartition()
	}
	if f.topic != nil {
		cfg.Topic, cfg.Topics.Map, cfg.Topics.Allow = *f.topic, nil, nil
	}
	if was := app.Connector; was != nil {
		defer func() { app.Connector = was }()
		spec := *was
		spec.RegistersNothing = f.run.flags.Plan && f.converts
		if f.topic != nil {
			spec.Router.TopicRegex, spec.Router.TopicReplace = "(?s).*", *f.topic
		}
		app.Connector = &spec
	}
	translator, err := app.NewOutbox(&cfg, f.run.Conn.Config()).Translator(ctx, f.run.Conn)
	return translator, command.KeepExitCode(err)
}
