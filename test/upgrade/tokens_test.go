package upgrade

import (
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// frozenTokens matches what the baseline parses in a stored text. It must not follow a change of the code.
var frozenTokens = regexp.MustCompile(strings.Join([]string{
	`^\d+ events are published from the table`, ` that it has`, `unproven up to WAL byte \d+, because `,
	` is in a long transaction and has not reported its deletions yet`, `, which voids retention\.only_walpost_deletes`,
	`no row belongs to `, `--from TIME`, `"walpost [^"]*"`, `^given up: `,
	`closed on the declaration that only walpost deletes outbox rows \(retention\.only_walpost_deletes\)`,
	`; not tried: `, `cannot be made:`, `min\.insync\.replicas`, `restart`, `Timestamp \d+ `, `\[\d+, \d+\]`,
	`; `,
}, "|"))

// garble replaces all but the tokens of a text with nonsense.
func garble(t *testing.T, text string) string {
	t.Helper()
	var b strings.Builder
	from := 0
	for _, token := range append(frozenTokens.FindAllStringIndex(text, -1), []int{len(text), len(text)}) {
		if token[0] > from {
			b.WriteString("zorp blef")
		}
		b.WriteString(text[token[0]:token[1]])
		from = token[1]
	}
	if b.String() == text {
		t.Fatalf("%q has only tokens", text)
	}
	return b.String()
}

// TestOnlyTokensDecide covers the stored texts other than a gap's problem, which TestStoredDoubts has.
func TestOnlyTokensDecide(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	conditions := "select " + stored.BackfilledSQL("$1::text") + ", " + stored.GivenUpSQL("$1") + ", " + stored.NotTriedSQL("$1")
	type decisions struct{ backfilled, declared, givenUp, notTried, notTriedSQL, notCreated, minISR, tooNew, tooOld bool }
	summary := stored.Summary{Events: 2, Rows: 3}
	for _, c := range []struct {
		text string
		want decisions
	}{
		{`table t was removed from publication "p" and put back`, decisions{}},
		{summary.With("confirmed: nobody deletes"), decisions{backfilled: true}},
		{summary.With("the gap is closed: " + stored.OnDeclaration), decisions{backfilled: true, declared: true}},
		{stored.GivenUp + summary.With("by hand"), decisions{givenUp: true}},
		{"too large; raise it; not tried: no leader", decisions{notTried: true, notTriedSQL: true}},
		{"the topic " + stored.TopicNotCreated + " POLICY_VIOLATION; create it", decisions{notCreated: true}},
		{"too few replicas; lower min.insync.replicas", decisions{minISR: true}},
		{"too few replicas; lower min.insync.replicas and restart", decisions{}},
		{"Timestamp 9 is out of range [4, 6]", decisions{tooNew: true}},
		{"Timestamp 1 is out of range [4, 6]", decisions{tooOld: true}},
	} {
		for _, text := range []string{c.text, garble(t, c.text)} {
			q := stored.ParseQuarantineDetail(text)
			got := decisions{
				declared: stored.ParseGapClosing(text).OnDeclaration,
				notTried: q.NotTried, notCreated: q.TopicCreationFailed, minISR: q.SuggestsMinISRWithoutRestart, tooNew: q.TooNew, tooOld: q.TooOld,
			}
			must.OK(t, conn.QueryRow(t.Context(), conditions, text).Scan(&got.backfilled, &got.givenUp, &got.notTriedSQL))
			if got != c.want {
				t.Errorf("%q: got %+v, want %+v", text, got, c.want)
			}
		}
	}
}
