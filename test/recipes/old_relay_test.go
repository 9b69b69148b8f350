package recipes

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
)

// createOwnOutboxSQL creates an outbox with the state columns of a hand-written relay.
const createOwnOutboxSQL = `
create table outbox_events (
  seq               bigint generated always as identity,
  event_id          uuid not null,
  aggregate_type    text not null,
  aggregate_id      text not null,
  aggregate_version bigint,
  event_type        text not null,
  payload           jsonb not null,
  occurred_at       timestamptz not null,
  created_at        timestamptz not null default now(),
  status            text not null default 'NEW',
  published_at      timestamptz) `

// newShopWithOwnOutbox returns a shop with its roles, tables and topic, on which init has not run and nothing is started.
func newShopWithOwnOutbox(t *testing.T, o options, partitioning string) *shop {
	t.Helper()
	s := newEmptyShop(t, o)
	delete(s.env, "WALPOST_RETENTION_PUBLISHED") // cleanup would need a condition on the state columns
	s.psql(adminRole, manual.Read(t, "production.md", "Roles").Block("create role walpost_relay"))
	if o.polling {
		s.psql(adminRole, `alter role walpost_relay noreplication; alter role shop_owner noreplication`)
	}
	s.psql(ownerRole, createOwnOutboxSQL+partitioning+`; grant insert on outbox_events to shop_app`)
	s.createOrders()
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	return s
}

// relayKind is how a hand-written relay tracks its rows.
type relayKind struct {
	name    string // as in the page's table of conditions
	table   string // changes to the table of createOwnOutboxSQL
	waiting string // the condition of unsent rows
	settle  string // the statement for sent rows, without its condition
	giveUp  string // the assignment for a row that is not retried
}

var (
	markingRelay = relayKind{
		name:    "marks rows",
		table:   "drop status, add unique (seq); create index on outbox_events (seq) where published_at is null",
		waiting: "published_at is null and attempts < 10",
		settle:  "update outbox_events set published_at = now()",
		giveUp:  "attempts = 10",
	}
	deletingRelay = relayKind{
		name:    "deletes rows",
		table:   "drop status, drop published_at",
		waiting: "attempts < 10",
		settle:  "delete from outbox_events",
		giveUp:  "attempts = 10",
	}
	statusRelay = relayKind{
		name:    "sets a status",
		table:   "drop seq, drop published_at",
		waiting: "status = 'NEW'",
		settle:  "update outbox_events set status = 'SENT'",
		giveUp:  "status = 'FAILED'",
	}
)

// insertOwnEventSQL is insertEventSQL with the version in the payload. The application sets the time, after it has locked the order.
const insertOwnEventSQL = `
insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at, created_at)
values ($1, 'order', $2, $3, 'OrderChanged', $4::jsonb || jsonb_build_object('version', $3::bigint), now(), clock_timestamp())`

// oldRelay is a polling loop with librdkafka's partitioner and its own id header. A row in back-off blocks its aggregate.
type oldRelay struct {
	relayKind
	shop *shop
	stop func() // returns after the current round
}

// newShopWithOldRelay returns a shop whose writers and hand-written relay are running. That relay has given up one row, a week ago.
func newShopWithOldRelay(t *testing.T, kind relayKind) (*shop, *oldRelay) {
	t.Helper()
	s := newShopWithOwnOutbox(t, options{env: map[string]string{"WALPOST_RETENTION_ONLY_WALPOST_DELETES": ""}}, "")
	s.psql(ownerRole, `alter table outbox_events add primary key (event_id), add attempts int not null default 0, add next_attempt_at timestamptz, `+kind.table)
	s.app.insertSQL = insertOwnEventSQL
	s.app.forget(s.app.write("given up", `{}`))
	s.psql(ownerRole, `update outbox_events set created_at = now() - interval '7 days', `+kind.giveUp)
	old := &oldRelay{relayKind: kind, shop: s}
	old.start()
	s.app.start()
	s.app.awaitWrites()
	return s, old
}

func (r *oldRelay) start() {
	s, t := r.shop, r.shop.t
	conn := testkit.Connect(t, s.dsn(ownerRole))
	transport := &kafka.Transport{}
	writer := &kafka.Writer{
		Addr:         kafka.TCP(s.kafka.Addr()...),
		Topic:        s.topic,
		Balancer:     kafka.CRC32Balancer{},
		Compression:  kafka.Lz4,
		RequiredAcks: kafka.RequireAll,
		BatchTimeout: time.Millisecond,
		Transport:    transport,
	}
	stopped := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case <-stopped:
				return
			case <-time.After(writeInterval):
			}
			if err := r.publish(t.Context(), conn, writer); err != nil && t.Context().Err() == nil {
				t.Errorf("the old relay has failed: %v", err)
				return
			}
		}
	})
	r.stop = sync.OnceFunc(func() {
		close(stopped)
		running.Wait()
		must.OK(t, writer.Close())
		transport.CloseIdleConnections()
	})
	t.Cleanup(r.stop)
}

// publish sends the rows that are due, and then marks or deletes them.
func (r *oldRelay) publish(ctx context.Context, conn *pgx.Conn, writer *kafka.Writer) error {
	rows, _ := conn.Query(ctx, `
		with waiting as (select * from outbox_events where `+r.waiting+`)
		select event_id::text, aggregate_id, payload::text from waiting
		 where aggregate_id not in (select aggregate_id from waiting where next_attempt_at > now()) order by created_at`)
	var ids []string
	messages, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (kafka.Message, error) {
		var id, key, value string
		err := row.Scan(&id, &key, &value)
		ids = append(ids, id)
		return kafka.Message{Key: []byte(key), Value: []byte(value), Headers: []kafka.Header{{Key: "message-id", Value: []byte(id)}}}, err
	})
	if err != nil {
		return err
	}
	if err := writer.WriteMessages(ctx, messages...); err != nil {
		return err
	}
	_, err = conn.Exec(ctx, r.settle+` where event_id = any ($1::text[]::uuid[])`, ids)
	return err
}

// stopWithRowInBackOff stops the relay, and leaves an order whose older event was updated for a retry after its newer one was written.
func (r *oldRelay) stopWithRowInBackOff() {
	s := r.shop
	s.t.Helper()
	r.stop()
	failed := s.app.write("retried", `{}`)
	s.app.write("retried", `{}`)
	s.psql(ownerRole, `update outbox_events set attempts = 1, next_attempt_at = now() + interval '1 hour' where event_id = '`+failed+`'`)
	s.app.awaitWrites()
}
