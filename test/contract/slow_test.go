package contract

import (
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// shortPollFiles have the Python examples' Kafka settings.
var shortPollFiles = map[string]string{
	"Python psycopg":    pythonSources + "/psycopg_example.py",
	"Python SQLAlchemy": pythonSources + "/sqlalchemy_example.py",
	"Python FastAPI":    pythonSources + "/fastapi_example.py",
	"Python Django":     pythonSources + "/django_example/settings.py",
}

// TestPythonSurvivesASlowHandler lets a handler outlast the poll interval at each attempt. The consumer loses its
// partitions, and must then join again, and apply that event and the next once.
func TestPythonSurvivesASlowHandler(t *testing.T) {
	tier.Long(t, tier.Clients)
	t.Parallel()
	forEachPython(t, func(t *testing.T, e command) {
		const settings = `, "max.poll.interval.ms": 6000, "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000`
		e = handlerEdit{file: shortPollFiles[e.name], after: map[string]string{`os.environ["KAFKA_BROKERS"]`: settings}}.build(t, e)
		a := newArena(t, e)
		a.exec(`create function dawdle() returns trigger language plpgsql as 'begin perform pg_sleep(10); return new; end'`)
		a.exec(`create trigger dawdle before insert on account_view for each row when (new.id = 'slow') execute function dawdle()`)
		consumer := a.consumeWith()
		a.deliver(consumer, deposit("first", 0, oneDeposit))
		_, before := a.describe()
		a.deliver(consumer, deposit("slow", 0, oneDeposit), deposit("next", 0, oneDeposit))
		if _, after := a.describe(); slices.Equal(before, after) {
			t.Error("the consumer has stayed in its group, so the handler was not too slow")
		}
		must.OK(t, consumer.stop())
		a.requireLines(viewSQL, "first 1", "next 1", "slow 1")
		a.requireLines(`select aggregate_id from parked_events`)
	})
}
