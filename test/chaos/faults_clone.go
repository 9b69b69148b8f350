package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/topic"
)

func cloneFaults() []fault {
	return []fault{ // by itself: production's relay has to reach Kafka to say that it is there
		{"pg-clone", "a copy of the database starts beside production, with its relay and the same Kafka", relayDomain | postgresDomain | kafkaDomain, 0, pgClone},
	}
}

const (
	stagingOf     = "staging."
	givenUpCode   = 4
	clonePatience = 2 * time.Minute
)

// clone is a copy of the database that has events of its own.
type clone struct {
	bench  *bench
	server *pgserver.Server
	relay  *instance
	own    []string // ids of its events
}

// pgClone demands that the copy's relay ends until it is told what it is, and that
// production's goes on. What the copy writes to production's topics, the judge finds.
func pgClone(ctx context.Context, b *bench, r *rand.Rand) error {
	fenced := b.first.endedWith(fencedCode)
	c, err := newClone(ctx, b)
	if err != nil {
		return err
	}
	defer c.close(ctx)
	for range 2 { // a restart does not undo it
		if err := c.write(ctx, 1+r.IntN(20)); err != nil {
			return err
		}
		if err := c.givesUp(ctx, fenced); err != nil {
			return err
		}
	}
	if err := c.ownLife(ctx); err != nil {
		return err
	}
	if b.first.endedWith(fencedCode) != fenced {
		return finding{errors.New("the relay of a copy with a life of its own ended production's")}
	}
	return nil
}

func newClone(ctx context.Context, b *bench) (*clone, error) {
	production := b.servers.primary()
	snapshot, err := production.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	server, err := pgserver.Start(ctx, pgserver.Options{
		Major: production.Major(), FsyncOff: true, Password: firstPassword, Settings: b.opt.serverSettings(), Data: snapshot.Data(),
	})
	if err = errors.Join(err, snapshot.Remove()); err != nil {
		return nil, err
	}
	c := &clone{bench: b, server: server}
	if c.relay, err = newInstance("clone", server.Addr(), b); err != nil {
		return nil, errors.Join(err, server.Close())
	}
	c.relay.mayAsk = func() bool { return true }
	return c, nil
}

func (c *clone) close(ctx context.Context) {
	c.relay.stop(ctx, syscall.SIGKILL)
	c.relay.admin.Release()
	if err := c.server.Close(); err != nil {
		c.bench.note("close the clone: %v", err)
	}
}

func (c *clone) query(ctx context.Context, f func(*pgx.Conn) error) error {
	db, err := pgx.Connect(ctx, c.server.SocketDSN(database))
	if err != nil {
		return err
	}
	defer db.Close(context.WithoutCancel(ctx))
	return f(db)
}

func (c *clone) write(ctx context.Context, n int) error {
	return c.query(ctx, func(db *pgx.Conn) error {
		for range n {
			id := uuid.NewString()
			if _, err := db.Exec(ctx, insertEvent, id, aggregateTypes[0], "1", `{"of": "a copy"}`); err != nil {
				return err
			}
			c.own = append(c.own, id)
		}
		return nil
	})
}

// copyHint is the command that the relay of a copy names, with the flags that the relay was given.
var copyHint = regexp.MustCompile(`"walpost init [^"]*--copy"`)

// givesUp waits until the copy's relay ends and asks what the copy is.
func (c *clone) givesUp(ctx context.Context, fenced int) error {
	if err := c.relay.start(); err != nil {
		return err
	}
	for began := time.Now(); !c.relay.hasGivenUp(); pause(ctx, 200*time.Millisecond) {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case c.bench.first.endedWith(fencedCode) != fenced:
			return finding{fmt.Errorf("the relay of a copy ended production's; its last words:\n%s", c.relay.tail(10))}
		case time.Since(began) > clonePatience:
			return finding{fmt.Errorf("the relay of a copy does not ask what the copy is; its last words:\n%s", c.relay.tail(10))}
		}
	}
	if said := c.relay.tail(10); !copyHint.MatchString(said) {
		return finding{fmt.Errorf("the relay of a copy ended with code %d, and does not say why:\n%s", givenUpCode, said)}
	}
	return nil
}

// ownLife tells the copy what it is, and waits for its events in topics of its own.
func (c *clone) ownLife(ctx context.Context) error {
	if err := c.bench.servers.command(ctx, c.server, "init", "--copy", "--reason", "the bench has copied it"); err != nil {
		return finding{err}
	}
	name := stagingOf + aggregateTypes[0]
	c.relay.topic = stagingOf + "<aggregate_type>"
	c.relay.args = append(c.relay.args, "--topics-create")
	if err := c.relay.start(); err != nil {
		return err
	}
	missing := map[string]bool{}
	for _, id := range c.own {
		missing[id] = true
	}
	from := map[int]int64{}
	for began := time.Now(); ctx.Err() == nil; pause(ctx, 200*time.Millisecond) {
		records, err := topic.ReadFrom(ctx, c.bench.servers.kafka.DirectAddr(), name, from)
		for i := range records {
			from[records[i].Partition] = records[i].Offset + 1
			id, _ := records[i].Header("id")
			delete(missing, string(id))
		}
		if len(missing) == 0 {
			c.bench.count("copies: told what they are, and published to topics of their own")
			return nil
		}
		if time.Since(began) > clonePatience {
			return finding{fmt.Errorf("%d events of a copy are not published after \"walpost init --copy\" (%v); its relay's last words:\n%s", len(missing), err, c.relay.tail(10))}
		}
	}
	return context.Cause(ctx)
}
