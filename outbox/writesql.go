package outbox

import (
	"context"
	"fmt"
	"strings"
)

// sqlEvents is how many events one statement of WriteSQL holds: PostgreSQL takes
// 65535 parameters.
const sqlEvents = 500

// WriteSQL is Write for database/sql with any PostgreSQL driver, and for GORM, Bun, ent, sqlx and sqlc.
// It returns ErrNoTransaction unless tx is a transaction. A *sql.Tx and the transactions of GORM, Bun and sqlx are
// known by their types. For any other type, such as a decorator, it asks the server, which takes three round trips.
func (w *Writer) WriteSQL(ctx context.Context, tx Execer, events ...*Event) error {
	rows, err := w.rows(ctx, events)
	if err != nil {
		return err
	}
	style, err := requireTransaction(ctx, tx)
	if err != nil {
		return err
	}
	for chunk := range chunks(rows) {
		for len(chunk) > 0 {
			n := min(len(chunk), sqlEvents)
			// Not every driver knows arrays.
			statement, args, err := w.valuesOf(chunk[:n])
			if err != nil {
				return err
			}
			if _, err := tx.ExecContext(ctx, style.rewrite(statement), args...); err != nil {
				return w.failed(rows, err)
			}
			chunk = chunk[n:]
		}
	}
	return nil
}

func (w *Writer) valuesOf(rows []row) (statement string, args []any, err error) {
	if !w.opt.Messages {
		return w.valuesSQL(len(rows)), w.valueArgs(rows), nil
	}
	heads, payloads, err := w.messages(rows)
	for i := range heads {
		args = append(args, heads[i], payloads[i])
	}
	return w.emitValues(len(rows)), args, err
}

func (w *Writer) valuesSQL(n int) string {
	types := strings.Split(w.values, ",")
	var b strings.Builder
	b.WriteString("insert into " + w.table.Sanitize() + " (" + strings.Join(columns, ", ") + ") values ")
	for i := range n {
		for j, t := range types {
			switch {
			case j > 0:
				b.WriteString(", ")
			case i > 0:
				b.WriteString(", (")
			default:
				b.WriteString("(")
			}
			fmt.Fprintf(&b, "$%d::%s", i*len(types)+j+1, t)
		}
		b.WriteString(")")
	}
	return b.String()
}

func (w *Writer) valueArgs(rows []row) []any {
	args := make([]any, 0, len(rows)*len(columns))
	for i := range rows {
		r := &rows[i]
		var version, payload any = nil, string(r.payload)
		if r.version != nil {
			version = *r.version
		}
		if w.opt.Payload == "bytea" {
			payload = r.payload
		}
		args = append(args, r.id.String(), r.aggregateType, r.aggregateID, version, r.eventType, int64(r.schemaVersion), payload, r.occurredAt)
		for _, s := range []*string{r.tenant, r.parent, r.state, r.headers} {
			if s == nil {
				args = append(args, nil)
			} else {
				args = append(args, *s)
			}
		}
	}
	return args
}
