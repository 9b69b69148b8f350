package rowchange

import (
	"fmt"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/tablescan"
)

// LongRow says of a row that came without its long values what is wrong with it. An update
// may make no event, and then nothing is. What is in record then is of no use.
func LongRow(c *decoder.Change, plan route.Plan, record *sink.Record) (publish bool, err error) {
	if c.Kind == decoder.KindUpdate {
		if publish, err = plan.Record(c, record); err == nil && !publish {
			return false, nil
		}
	}
	return false, TooLarge(c, plan)
}

// mostEver is as much as relay.max_event_bytes can be.
const mostEver = 95 << 20

// memoryFor is how many MiB of memory the relay needs for rows of so many. docs/configuration.md says the same.
func memoryFor(row int64) int64 { return 96 + 5*max(row-12, 0) }

// TooLarge refuses a change that is larger than an event may be. plan tells the event's id, and may
// be nil.
func TooLarge(c *decoder.Change, plan route.Plan) *event.Reject {
	size := (c.Long + 1<<20 - 1) >> 20
	r := &event.Reject{
		TooLarge: true, LSN: c.LSN,
		Err: problem.New(fmt.Sprintf("%d bytes exceed the event size limit (relay.max_event_bytes)", c.Long),
			problem.Do("set relay.max_event_bytes to %dMiB or more, give walpost %d MiB of memory, restart it, and run %q",
				size, memoryFor(size), walpost.RetryEvent).
				Or("for alternatives, see docs/quarantine.md")),
	}
	if len(c.Message.Prefix) > decoder.MaxPrefix {
		r.Err = problem.New(fmt.Sprintf("the message has %d bytes, and its prefix exceeds %d", c.Long, decoder.MaxPrefix),
			problem.If("a consumer needs this message", "have the application write it again with a shorter prefix, and run %q", walpost.Discard))
	}
	if c.Long > mostEver {
		r.Err = problem.New(fmt.Sprintf("%d bytes exceed the largest supported event size", c.Long), problem.Do("give the event a smaller payload with %q", walpost.ReplacePayload).
			Or("for alternatives, see docs/quarantine.md"))
	}
	if c.Long >= tablescan.UnprintedSize {
		r.Err = problem.New("PostgreSQL cannot send the row: its text exceeds 1 GB or cannot be converted to UTF-8",
			problem.If("the payload is the cause", "use %q", walpost.ReplacePayload).
				Else(`otherwise see "Replacing and discarding" in docs/quarantine.md`))
	}
	if found, ok := plan.(route.LookupPlan); ok {
		column := found.Columns().ID
		for i := range c.Relation.Columns {
			if c.Relation.Columns[i].Name == column && i < len(c.New) {
				r.EventID = string(c.New[i].Data)
			}
		}
	}
	if c.Transaction != nil {
		r.LSN = c.Transaction.CommitLSN
	}
	if c.Relation != nil {
		r.Table = c.Relation.Namespace + "." + c.Relation.Name
	}
	return r
}

// ContentNotStored refuses an oversized logical message whose content the quarantine does not have. No retry can publish it.
func ContentNotStored(c *decoder.Change) *event.Reject {
	r := TooLarge(c, nil)
	r.Err = problem.New(fmt.Sprintf("the message has %d bytes, and the quarantine had no room for its content", c.Long),
		problem.If("a consumer needs this message", "have the application write it again in smaller parts, and run %q", walpost.Discard))
	return r
}
