package outboxprom

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/walpost/walpost/outbox"
)

func TestProgressWhileTheDatabaseHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, m := setup(t)
		began := time.Now()
		db := sql.OpenDB(hangingConnector{})
		defer func() { _ = db.Close() }()
		c, err := outbox.NewSQLConsumer(db, outbox.ConsumerOptions{Name: "billing", Progress: func() outbox.Progress {
			return outbox.Progress{Lag: 502, Blocked: time.Since(began), Lost: 20, MissingTopics: 2}
		}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- m.Poll(ctx, "billing", c, 0) }()
		time.Sleep(10 * time.Second)
		synctest.Wait()
		got := [...]float64{testutil.ToFloat64(m.lag), testutil.ToFloat64(m.blocked), testutil.ToFloat64(m.lost), testutil.ToFloat64(m.missing)}
		if got != [...]float64{502, 10, 20, 2} {
			t.Errorf("lag, blocked, lost and missing: %v", got)
		}
		stop()
		if err := <-ended; err != nil || testutil.CollectAndCount(m.lag)+testutil.CollectAndCount(m.blocked)+testutil.CollectAndCount(m.missing) != 0 {
			t.Errorf("Poll returned %v, or left its gauges", err)
		}
	})
}

type hangingConnector struct{}

func (hangingConnector) Driver() driver.Driver { return nil }

func (hangingConnector) Connect(ctx context.Context) (driver.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}
