package retention

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestBlocks13: PostgreSQL 13 finds all rows of some blocks, and does not read the whole table for that.
func TestBlocks13(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	p := &place{t: t, conn: testkit.Connect(t, testkit.Postgres(t, 13).NewDB(t))}
	p.exec("create table heap as select n from generate_series(1, 100000) n")
	const piece = spanBlocks
	for _, from := range []int{0, piece, 3 * piece} { // the last one ends behind the table
		bounds := []any{1, fmt.Sprintf("(%d,0)", from), fmt.Sprintf("(%d,0)", from+piece)}
		count := func(where string) (n int) {
			must.OK(t, p.conn.QueryRow(t.Context(), "select count(*) from heap t where $1::int > 0 and "+where, bounds...).Scan(&n))
			return n
		}
		if got, want := count(inBlocks13), count(inBlocks); got != want || want == 0 {
			t.Errorf("from block %d on it finds %d rows, want %d", from, got, want)
		}
		rows, err := p.conn.Query(t.Context(), "explain select from heap t where $1::int > 0 and "+inBlocks13, bounds...)
		must.OK(t, err)
		if plan, err := pgx.CollectRows(rows, pgx.RowTo[string]); err != nil || strings.Contains(strings.Join(plan, ""), "Seq Scan") {
			t.Errorf("%v, %v", plan, err)
		}
	}
}
