// Command guarded leaves the database of a service that guards its orders, and whose consumer has bookmarks.
//
//	guarded DSN
package main

import (
	"context"
	"log"
	"os"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

func main() {
	ctx := context.Background()
	conn := must(pgx.Connect(ctx, os.Args[1]))
	must(outbox.Migrate(ctx, conn, outbox.MigrateOptions{}))
	must(conn.Exec(ctx, `create table orders (id integer primary key, status text, total integer, note text);
		insert into orders values (1, 'placed', 100, '')`))
	guard := outbox.RequireEventOptions{
		Table: "public.orders", Columns: []string{"status", "total"}, Outboxes: []string{"public.outbox_events"},
	}
	for _, statement := range must(outbox.RequireEventStatements(guard)) {
		must(conn.Exec(ctx, statement))
	}

	consumer := must(outbox.NewConsumer(conn, outbox.ConsumerOptions{Name: "billing"}))
	check(consumer.Join(ctx, "billing"))
	check(consumer.SaveBookmark(ctx, outbox.Bookmark{Topic: "orders", Partition: 0, Next: 301, SampleOffset: 299, SampleChecksum: -77}))
	check(consumer.SaveBookmark(ctx, outbox.Bookmark{Topic: "orders", Partition: 1, Next: 0, SampleOffset: -1}))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
