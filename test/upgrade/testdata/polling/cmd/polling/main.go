// Command polling stages a seeded history on an outbox, and prints the positions and cursor rows that result.
// Its arguments are the DSN, the cursor and the mark column. It builds with this checkout and with the last release.
package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/slot"
)

const insertSQL = `
insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
select md5(n::text)::uuid, 'order', n % 7, 'Changed', to_json('event ' || n), now() from generate_series($1::int, $2) n`

// cursorSQL leaves out times, and replaces each snapshot with the rows that it shows.
const cursorSQL = `
select concat_ws(' ', epoch, isfinite(lease_until), position, cardinality(window_at), window_position,
       cardinality(marks), md5(marks::text), md5(window_seq::text),
       array(select (select sum(seq) from outbox_events where pg_visible_in_snapshot(%s, s))
               from unnest(done_snapshot || window_end) s),
       (select sum(seq) from outbox_events where %s is null))
  from walpost.poll_cursor where source = $1`

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func column(name string) poll.Key { return func(*slot.Definition) string { return name } }

// checkpointAt starts a session at a position, as a checkpoint does that is ahead of the cursor.
type checkpointAt pglogrepl.LSN

func (checkpointAt) Before() error { return nil }

func (c checkpointAt) At(found slot.Found) (pglogrepl.LSN, bool, error) {
	fmt.Println("found", found.Slot, found.WALEnd)
	return pglogrepl.LSN(c), true, nil
}

func main() {
	ctx := context.Background()
	dsn := os.Args[1]
	opt := poll.Options{
		Config: must(pg.ParseDSN(pg.Pooled(dsn))), Cursor: os.Args[2], Marks: os.Args[3], Instance: "one",
		Table: slot.Table{Schema: "public", Name: "outbox_events"}, ID: column("event_id"), Key: column("aggregate_id"),
		Lease: time.Hour, ConfirmInterval: time.Hour, // no timer writes the cursor
	}
	describe := fmt.Sprintf(cursorSQL, "tx", "null")
	if opt.Marks != "" {
		describe = fmt.Sprintf(cursorSQL, "null", opt.Marks)
	}
	db := must(pgx.Connect(ctx, dsn))
	writers := []*pgx.Conn{must(pgx.Connect(ctx, dsn)), must(pgx.Connect(ctx, dsn))}
	for _, writer := range writers {
		must(writer.Exec(ctx, "begin"))
	}
	stream := must(poll.Open(ctx, opt))
	random := rand.New(rand.NewPCG(1, 1))
	var written int
	var confirmed pglogrepl.LSN
	var unconfirmed []pglogrepl.LSN
	for step := range 200 {
		writer := writers[random.IntN(len(writers))]
		if step == 110 { // a backlog of several pages
			must(db.Exec(ctx, insertSQL, written+1, written+5000))
			written += 5000
		}
		switch action := random.IntN(20); {
		case action < 5:
			must(writer.Exec(ctx, insertSQL, written+1, written+3))
			written += 3
		case action < 8:
			must(writer.Exec(ctx, "commit and chain"))
		case action < 9:
			must(writer.Exec(ctx, "rollback and chain"))
		case action < 10:
			must(db.Exec(ctx, "delete from outbox_events where seq % 11 = $1 or seq = $2", random.IntN(11), written))
		case action < 15:
			unconfirmed = append(unconfirmed, receive(stream, 1<<random.IntN(13))...)
		case action < 18 && len(unconfirmed) > 0:
			last := min(random.IntN(2*len(unconfirmed)), len(unconfirmed)-1)
			confirmed = unconfirmed[last] + 1
			unconfirmed = unconfirmed[last+1:]
			stream.Confirm(confirmed)
		case action >= 18:
			if action == 18 {
				check(stream.Close(ctx))
			}
			stream.Abort()
			opt.Begin = checkpointAt(confirmed) * checkpointAt(random.IntN(2))
			stream = must(poll.Open(ctx, opt))
			unconfirmed = nil
		}
		var row string
		check(db.QueryRow(ctx, describe, opt.Cursor).Scan(&row))
		received, flushed, _ := stream.Positions()
		fmt.Println("cursor", row, "stream", stream.History().LSN, stream.WALEnd(), received, flushed)
	}
}

// receive prints up to limit events, and returns their positions.
func receive(stream *poll.Stream, limit int) (positions []pglogrepl.LSN) {
	for len(positions) < limit {
		switch m := must(stream.Receive()); {
		case m.Keepalive:
			fmt.Println("idle", m.ServerWALEnd)
			return positions
		case m.Data[0] == 'I':
			_, rest, _ := strings.Cut(string(m.Data), `"event `)
			number, _, _ := strings.Cut(rest, `"`)
			fmt.Println("event", must(strconv.Atoi(number)), m.WALStart)
		case m.Data[0] == 'C':
			positions = append(positions, m.WALStart)
		}
	}
	return positions
}
