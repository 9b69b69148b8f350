package progress

import (
	"testing"

	"github.com/jackc/pglogrepl"
)

// TestIdleReserveIsWithdrawnBeforeASmallerOne checks that nothing can be confirmed beyond the reserve that is being saved.
func TestIdleReserveIsWithdrawnBeforeASmallerOne(t *testing.T) {
	t.Parallel()
	const mark, idleReserve = 16 << 20, 48 << 20
	for _, confirmed := range []pglogrepl.LSN{mark, mark + idleReserve/2} {
		c := &Checkpointer{confirmer: &Confirmer{maxConfirmed: confirmed}, idleReserve: idleReserve}
		c.confirmer.limit.Store(mark + idleReserve)
		stored := mark + c.lowerLimit(mark, DefaultReserve)
		if allowed := pglogrepl.LSN(c.confirmer.limit.Load()); allowed > stored || stored != max(mark+DefaultReserve, confirmed) {
			t.Errorf("after %s was confirmed, %s may be, and the stored reserve ends at %s", confirmed, allowed, stored)
		}
	}
}
