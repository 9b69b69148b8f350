package outbox

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
)

func TestUniqueVersionsAndWay(t *testing.T) {
	t.Parallel()
	b := setup(t)
	schema := SchemaOptions{Parts: Table, Table: "versioned", UniqueVersions: true}
	for _, statement := range must(Statements(schema)) {
		b.exec(statement)
	}
	w := b.writer(WriterOptions{Table: "versioned"})
	write := func(events ...*Event) error {
		return b.in(func(tx pgx.Tx) error { return w.Write(b.ctx, tx, events...) })
	}

	err := write(event("a", 1), event("a", 1))
	if e := (*Error)(nil); !errors.As(err, &e) || e.Kind != ErrVersionTaken || e.Way == "" || e.Way != e.HintText {
		t.Errorf("the same version twice: %#v", err)
	}
	err = write(event("", 1))
	if e := (*EventError)(nil); !errors.As(err, &e) || e.Way == "" || e.Way != e.HintText {
		t.Errorf("no aggregate id: %#v", err)
	}
}

func TestWayIsAHint(t *testing.T) {
	t.Parallel()
	for _, e := range []interface{ Hint() string }{&Error{Way: "retry"}, &EventError{Way: "retry"}} {
		if got := e.Hint(); got != "retry" {
			t.Errorf("%T: hint %q", e, got)
		}
	}
}
