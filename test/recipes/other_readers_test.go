package recipes

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestPreparingASubscription narrows a subscription while a transaction is open, and then installs walpost.
func TestPreparingASubscription(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newEmptyShop(t, options{})
	page := manual.Read(t, "reference/database.md", "A subscription")
	const tablesSQL = `
		create table orders (id text primary key, status text not null, total bigint not null, version bigint not null);
		create table customers (id int primary key);`
	s.psql(ownerRole, tablesSQL+`grant all on orders, customers to shop_app`)
	s.psql(adminRole, `create publication everything for all tables`)
	s.psql(consumerRole, tablesSQL+`create subscription reporting connection '`+s.dsn(adminRole)+`' publication everything`)
	defer s.psql(consumerRole, `drop subscription reporting`)
	s.awaitTrue(consumerRole, `select bool_and(srsubstate = 'r') from pg_subscription_rel`)

	writer := testkit.Connect(t, s.dsn(writerRole))
	testkit.ExecOn(t, writer, `begin; insert into customers values (1)`)
	s.psql(ownerRole, page.Block("create publication"))
	xid := s.psql(ownerRole, page.Inline("pg_current_xact_id"))
	positionSQL := manual.Fill(t, page.Block("XID"), "XID", xid)
	position := s.psql(ownerRole, positionSQL)
	if position != "" {
		t.Fatal("the query does not wait for the open transaction")
	}
	testkit.ExecOn(t, writer, `commit`)
	testkit.Await(t, "a position", func() bool {
		position = s.psql(ownerRole, positionSQL)
		return position != ""
	})
	s.awaitTrue(ownerRole, manual.Fill(t, page.Block("LSN"), "LSN", position))
	s.psql(consumerRole, page.Block("alter subscription"))

	s.install()
	s.sh(ownerRole, "walpost require-event orders")
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.open()
	s.finish(outcome{})
	s.awaitTrue(consumerRole, `select coalesce(sum(total), 0) = $1 and exists (table customers) from orders`, len(s.app.events()))
}
