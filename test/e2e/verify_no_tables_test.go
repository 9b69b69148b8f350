package e2e

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestVerifyWithoutOwnTables(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	o.insertMany("order", 1, 3, 1)
	r := o.start()
	o.awaitConfirmed()
	r.stop()
	o.exec("drop schema walpost cascade")
	o.must("verify", "--settle", "0s")
}
