package poll_test

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestReaderContract drives both readers through a seeded history of late commits, rollbacks, deletions and restarts.
// Every committed row that is not deleted must arrive, in its aggregate's order, and always at a position of its own.
func TestReaderContract(t *testing.T) {
	inBothWays(t, func(t *testing.T, db *pgx.Conn, opt poll.Options, _ string) {
		c := &contract{t: t, positions: map[int]pglogrepl.LSN{}, owed: map[int]string{}}
		c.restart(opt)
		random := rand.New(rand.NewPCG(1, 1))
		writers := make([]*pgx.Conn, 3) // one for each aggregate
		uncommitted := make([][]int, len(writers))
		for i := range writers {
			writers[i] = testkit.Connect(t, opt.Config.ConnString())
			testkit.ExecOn(t, writers[i], "begin")
		}
		for version := 1; version <= 300; version++ {
			i := random.IntN(len(writers))
			switch action := random.IntN(30); {
			case action < 13:
				testkit.ExecOn(t, writers[i], insertSQL, strconv.Itoa(i), version)
				uncommitted[i] = append(uncommitted[i], version)
			case action < 18:
				testkit.ExecOn(t, writers[i], "commit and chain")
				for _, committed := range uncommitted[i] {
					c.owed[committed] = strconv.Itoa(i)
				}
				uncommitted[i] = nil
			case action < 19:
				testkit.ExecOn(t, writers[i], "rollback and chain")
				uncommitted[i] = nil
			case action < 26:
				c.receive(1 + random.IntN(4))
			case action < 28:
				c.confirm(random.IntN(len(c.unconfirmed) + 1))
			case action < 29:
				must.OK(t, c.stream.Close(t.Context()))
				c.durable = max(c.durable, min(c.confirmed, c.last))
				c.restart(opt)
			default:
				c.stream.Abort()
				testkit.ExecOn(t, db, "delete from outbox_events where aggregate_version % 3 = $1", i)
				maps.DeleteFunc(c.owed, func(version int, _ string) bool { return version%3 == i })
				c.restart(opt)
			}
		}
		c.receive(math.MaxInt)
		if c.repeated == 0 || len(c.positions) < 50 {
			t.Errorf("the history proves too little: %d events, %d repeated", len(c.positions), c.repeated)
		}
	})
}

// contract is the model of what a stream owes. A version identifies an event.
type contract struct {
	t           *testing.T
	stream      *reader
	owed        map[int]string // the aggregates of the committed events that are not confirmed
	positions   map[int]pglogrepl.LSN
	unconfirmed []int // received in this session
	repeated    int

	last      pglogrepl.LSN // in this session
	highest   pglogrepl.LSN // in any session
	confirmed pglogrepl.LSN
	durable   pglogrepl.LSN // confirmed before a clean stop
}

func (c *contract) restart(opt poll.Options) {
	c.stream = read(open(c.t, opt))
	c.unconfirmed = nil
	c.last = 0
}

// receive checks up to limit events. The stream may be idle only when it owes nothing more.
func (c *contract) receive(limit int) {
	for range limit {
		e, ok, err := c.stream.next()
		must.OK(c.t, err)
		if !ok {
			if len(c.unconfirmed) != len(c.owed) {
				c.t.Fatalf("the stream is idle after %v, but owes %v", c.unconfirmed, c.owed)
			}
			return
		}
		c.check(e)
	}
}

func (c *contract) check(e event) {
	version, err := strconv.Atoi(e.version)
	must.OK(c.t, err)
	earlier, seen := c.positions[version]
	switch {
	case e.position <= c.last || e.position < c.durable:
		c.t.Fatalf("%v follows position %s, and %s is durably confirmed", e, c.last, c.durable)
	case seen && e.position != earlier:
		c.t.Fatalf("%v had position %s", e, earlier)
	case seen:
		c.repeated++
	case e.position <= c.highest:
		c.t.Fatalf("%v is new, but positions up to %s are used", e, c.highest)
	}
	c.positions[version] = e.position
	c.last = e.position
	c.highest = max(c.highest, e.position)
	if e.position < c.confirmed { // a crash lost the confirmation
		c.stream.Confirm(e.position + 1)
		return
	}
	if c.owed[version] != e.aggregate {
		c.t.Fatalf("%v is uncommitted or deleted", e)
	}
	for other, aggregate := range c.owed {
		if aggregate == e.aggregate && other < version && !slices.Contains(c.unconfirmed, other) {
			c.t.Fatalf("%v overtakes version %d", e, other)
		}
	}
	c.unconfirmed = append(c.unconfirmed, version)
}

func (c *contract) confirm(events int) {
	for _, version := range c.unconfirmed[:events] {
		c.confirmed = c.positions[version] + 1
		c.stream.Confirm(c.confirmed)
		delete(c.owed, version)
	}
	c.unconfirmed = c.unconfirmed[events:]
}
