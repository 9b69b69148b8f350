package catalog

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
)

const ownTablesSQL = `
select n.nspname, c.relname
  from unnest($1::bigint[]) t (oid) join pg_class c on c.oid = t.oid::oid and c.relkind in ('r', 'p')
  join pg_namespace n on n.oid = c.relnamespace
 where not exists (select from unnest($2::text[], $3::text[]) own (schema, name) where own.schema = n.nspname and own.name = c.relname)
 order by 1, 2`

// CheckOwner refuses a slot that was made for other tables, or is read for them: what is confirmed
// to the server for one outbox is gone for the other. The mark is of the Published with which the
// slot was made, or read last.
func CheckOwner(ctx context.Context, conn *pgx.Conn, name, mark, publication string, tables []Table) error {
	before := Marked(mark)
	if before == nil {
		return nil
	}
	if len(before.Tables) == 0 && !before.Incomplete && len(tables) > 0 {
		return &problem.Error{
			Kind: ErrUnfit,
			Text: fmt.Sprintf("slot %q is for logical messages: using it for table %s would lose those messages", name, tables[0]),
			Fix:  problem.Do("to publish the messages, use --source message; to publish the table, create a separate slot with %q", walpost.InitSlot),
		}
	}
	if before.Name == publication {
		return nil // tables of one publication are missed where their rows come
	}
	schemas, names := SplitTables(tables)
	others, err := QueryAll[Table](ctx, conn, "check which outbox the slot belongs to", ownTablesSQL, before.OIDs(), schemas, names)
	if err != nil {
		return err
	}
	if len(others) == 0 {
		return nil
	}
	list := TableNames(others)
	return &problem.Error{
		Kind: ErrUnfit,
		Text: fmt.Sprintf("slot %q is for %s, through publication %q: using it for another outbox would lose those events", name, strings.Join(list, ", "), before.Name),
		Fix: problem.Do("to publish that outbox, use --publication %s %s", shell.Quote(before.Name), shell.Flags("--table", list)).
			Else("otherwise create a separate slot with %q", walpost.InitSlot),
	}
}
