package rows

import (
	"context"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
)

// TestLargeRowAfterADump: the event of a row that is kept in pieces has lost its position, as in a dump. The pieces have the new
// one, and the row itself still names the old one. Where they are gone, PostgreSQL is not at fault.
func TestLargeRowAfterADump(t *testing.T) {
	t.Parallel()
	was := &checkpoint.Quarantined{ID: 17, Ordinal: 17, Row: true, Value: []byte(`{"schema":"public","table":"outbox_events","oid":16384,
		"columns":[{"name":"payload","type":25,"mod":-1,"text":null,"left_out":true}],"lsn":90,"commit_lsn":100,"xid":7,"long":20000000,"ordinal":3}`)}
	var asked checkpoint.Position
	r := Remaking{Limit: 30_000_000, Parts: func(_ context.Context, at checkpoint.Position) ([]byte, error) {
		asked = at
		return nil, nil
	}}
	_, _, err := r.Record(t.Context(), was)
	if want := (checkpoint.Position{Ordinal: 17}); asked != want {
		t.Errorf("the pieces are looked for at %+v, want %+v", asked, want)
	}
	if err == nil || pg.SQLState(err) != "" || !strings.Contains(err.Error(), "walpost.quarantine_part") {
		t.Errorf("without the pieces: %v", err)
	}
}
