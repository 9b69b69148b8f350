package contract

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// newPageArena returns an arena with an empty database, for a service that is built from a package's page.
func newPageArena(t *testing.T) *arena {
	t.Helper()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	name := testkit.Unique("page")
	a := &arena{
		t: t, dsn: dsn, url: asURL(t, dsn), db: testkit.Connect(t, dsn), brokers: testkit.Kafka(t).Addr(), name: name, topic: name + ".order",
		source: []string{"--dsn", dsn, "--slot", name, "--publication", name, "--topic", name + ".<aggregate_type>"},
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(a.brokers...))
	must.OK(t, err)
	t.Cleanup(client.Close)
	a.kafka = client
	a.awaitCoordinator()
	return a
}

// checkInvoicesAfterKills kills a page's service three times, and then requires one invoice for each order.
// It takes the names of the two tables. The service's argument is the number of orders to place.
func (a *arena) checkInvoicesAfterKills(orders, invoice string) {
	t := a.t
	a.exec(atWork)
	a.exec(`create trigger work before insert on ` + invoice + ` for each row execute function work()`)
	a.walpost("init").must(0)
	testkit.CreateTopic(t, a.brokers, a.topic, partitions)
	a.walpost("run", "--admin-listen", "127.0.0.1:0")
	invoices := func() int { return a.number(`select count(*) from ` + invoice) }
	for range 3 {
		before := invoices()
		service := a.start("200")
		must.OK(t, service.await("it bills orders", func() bool { return invoices() >= before+20 }))
		service.kill()
		a.evict()
	}
	service := a.start("0")
	must.OK(t, service.await("all offsets are committed", func() bool { return a.committed() >= a.number(`select count(*) from `+orders) }))
	must.OK(t, service.stop())
	a.requireLines(`select o.id::text from ` + orders + ` o full join ` + invoice + ` i on (i.order_id, i.amount) = (o.id::text, o.amount)
		group by o.id having count(i.id) <> 1 or o.id is null`)
}
