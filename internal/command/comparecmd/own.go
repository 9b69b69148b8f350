package comparecmd

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/initcmd"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Limits of the query for one table's waiting rows.
const (
	maxBacklog  = 100_000
	backlogTime = 2 * time.Second
)

var withoutReplication = problem.Do("without logical replication, set up polling on a copy of the database, and compare the output of %q by hand: see docs/polling.md", walpost.RunStdout)

// ownRelay is a hand-written relay. It confirms no position, so the comparison reads a new slot.
type ownRelay struct {
	*comparison
	matcher *ownMatcher
	defs    []*catalog.Definition
}

func (c *ownRelay) prepare(ctx context.Context) (err error) {
	if c.defs, err = c.checkOutbox(ctx); err != nil {
		return err
	}
	if _, err := c.Load(config.NeedPostgres | config.NeedSink); err != nil { // a proposed mapping needs no brokers
		return err
	}
	translator, err := c.Outbox.Translator(ctx, c.Conn)
	if err != nil {
		return err
	}
	c.builder = &builder{Session: c.Session, translator: translator, tables: map[*decoder.Relation]*table{}, payloads: c.opt.Payloads}
	newPass := func() offerFunc {
		c.matcher.index()
		return c.matcher.offer
	}
	if c.topics, err = openTopics(ctx, c.comparison, pairing{newPass: newPass}); err != nil {
		return err
	}
	starts, err := c.topicEnds(ctx)
	if err != nil {
		return command.KafkaStep(c.topics.reader.Client, "read the topics", err)
	}
	maps.Copy(c.window.offsets, starts)
	return nil
}

func (c *ownRelay) topicEnds(ctx context.Context) (map[dedup.Partition]int64, error) {
	return c.topics.reader.OffsetsSince(ctx, dedup.Since{Topics: c.Outbox.Topics, Time: time.Now().AddDate(100, 0, 0)})
}

// openStream creates the slot, and reads the old relay's backlog as soon as it exists.
func (c *ownRelay) openStream(ctx context.Context, opt slot.PreviewOptions) *stream {
	opt.NewSlot = true
	onNewSlot := func() (err error) { // until it returns, the rounds have no event and use no connection
		if c.matcher.backlog, err = c.readBacklog(ctx, c.defs); err != nil {
			c.Note("records are not paired by their order, because the waiting rows could not be read: " + err.Error())
		}
		c.matcher.afterBacklog, err = c.topicEnds(ctx)
		return err
	}
	return openStream(ctx, opt, withoutReplication, onNewSlot, decoder.KindInsert)
}

// fillWindow never pauses the stream, because the records of events that are not compared must be recognized too.
func (c *ownRelay) fillWindow(ctx, round context.Context, changes *stream) error {
	c.matcher.readUntil = c.window.now // unless a row arrives
	for !changes.ended {
		e, err := c.nextEvent(ctx, round, changes)
		if e == nil {
			return err
		}
		c.add(e)
	}
	<-round.Done()
	return nil
}

// add adds an event to the window if there is room.
func (c *ownRelay) add(e *expected) {
	c.matcher.remember(e)
	if c.events == c.opt.Events || c.window.bytes >= windowBytes {
		return
	}
	c.events++
	if e.isRejected() {
		c.window.count(e, nowhere(e), newDifference("rejected", "not compared", e.withheld.Example.Walpost))
	} else {
		c.window.add(e)
	}
}

func (c *ownRelay) judgeWindow(ctx context.Context, _ *slot.Info) error {
	if err := c.topics.read(ctx); err != nil {
		return command.KafkaStep(c.topics.reader.Client, "read the topics", err)
	}
	c.matcher.settle()
	return nil
}

func (c *ownRelay) finish() *Result {
	r := c.matcher.finish()
	r.wording = wording{
		relay: "old relay", records: "those in the topics", setting: "setting",
		pending:       "no record was found before the comparison ended",
		differentHint: "merge the proposed settings into your configuration, and compare again",
		skipsHint:     "unless these rows are new or waiting for a retry, check whether the old relay skips them or sends them elsewhere",
	}
	return r
}

// checkOutbox returns the outbox tables if they fit the mapping and a new slot would deliver their inserts.
func (c *ownRelay) checkOutbox(ctx context.Context) (defs []*catalog.Definition, _ error) {
	if c.Config.Messages() {
		return nil, cli.UsageError("compare reads an outbox table, and source message has none", problem.Do("%q prints the records", walpost.RunStdout))
	}
	selected, err := c.Outbox.Select(ctx, c.Conn)
	if err != nil {
		return nil, err
	}
	for _, name := range selected.Candidates {
		def, err := catalog.FindTable(ctx, c.Conn, name)
		if err != nil {
			return nil, err
		}
		if def == nil {
			return nil, cli.UsageError("table "+name.String()+" does not exist", "name the outbox table with --table")
		}
		if err := def.Check(c.Outbox.CheckTable); err != nil {
			return nil, initcmd.ProposeMapping(ctx, c.App, c.Config, selected.Candidates, err, walpost.CompareOwn)
		}
		defs = append(defs, def)
	}
	if err := tablecheck.CheckFirstUse(ctx, c.Conn, c.Config, selected.Candidates); err != nil {
		return nil, err
	}
	if _, err := slot.CheckServer(ctx, c.Conn); err != nil {
		return nil, &problem.Error{Err: err, Fix: problem.RemedyOf(err).OrElse(withoutReplication)}
	}
	desired := setup.Desired{Publication: c.Config.Postgres.Publication, Tables: selected.Candidates}
	if found, err := catalog.FindPublication(ctx, c.Conn, desired.Publication); err == nil && found == nil {
		return nil, cli.UsageError(fmt.Sprintf("publication %q does not exist; have the table's owner create it, which retains no WAL", desired.Publication),
			problem.SQL(desired.CreatePublicationSQL()))
	}
	_, err = catalog.CheckPublication(ctx, c.Conn, desired.Publication, desired.Tables)
	return defs, err
}

// readBacklog returns the keys of the rows that the old relay may still have to publish.
func (c *ownRelay) readBacklog(ctx context.Context, defs []*catalog.Definition) (map[string]bool, error) {
	backlog := map[string]bool{"": true} // records without a key have no order
	for _, def := range defs {
		var keys []string
		if err := pg.WithTimeout(ctx, c.Conn, backlogTime, func() (err error) {
			keys, err = c.waitingKeys(ctx, def)
			return err
		}); err != nil {
			return nil, err
		}
		if len(keys) == maxBacklog {
			return nil, errors.New("there are too many")
		}
		for _, key := range keys {
			backlog[key] = true
			if digits, isBytea := strings.CutPrefix(key, `\x`); isBytea {
				raw, _ := hex.DecodeString(digits) // a needless key is harmless
				backlog[string(raw)] = true
			}
		}
	}
	return backlog, nil
}

// waitingKeys selects a table's rows by the condition that init would propose, or else by its snapshot_condition.
// Without either, every row counts as waiting, as it does for a relay that deletes.
func (c *ownRelay) waitingKeys(ctx context.Context, def *catalog.Definition) ([]string, error) {
	name := pg.QuoteQualified(def.Schema, def.Name)
	var key string
	if plan := rows.PlanOf(c.Config, def); plan != nil {
		key = plan.Columns().AggregateID
	}
	if err := pg.MayRead(ctx, c.Conn, name); err != nil || key == "" {
		return nil, err
	}
	configured, err := mapping.SnapshotCondition(ctx, c.Conn, c.Config, def)
	if err != nil {
		return nil, err
	}
	proposed, _ := mapping.GuessWaiting(ctx, c.Conn, def, "")
	found, _ := c.Conn.Query(ctx, fmt.Sprintf("select concat(%s) from %s where %s limit %d", pg.QuoteIdent(key), name, cmp.Or(proposed, configured, "true"), maxBacklog))
	return pgx.CollectRows(found, pgx.RowTo[string])
}
