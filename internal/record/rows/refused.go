package rows

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	selection "github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot"
)

// Refused has the selected tables that do not fit the mapping or must not be read (see pg.CheckSelected), each with the
// reason.
type Refused map[slot.Table]*slot.Error

// Tables returns the refused tables, sorted by name.
func (r Refused) Tables() []slot.Table {
	return slices.SortedFunc(maps.Keys(r), func(a, b slot.Table) int { return strings.Compare(a.String(), b.String()) })
}

// Err returns the reason of the first table, or nil.
func (r Refused) Err() error {
	if len(r) == 0 {
		return nil
	}
	return r[r.Tables()[0]]
}

// addUnfit adds the selected tables that do not fit the mapping, unless no table does.
func (r Refused) addUnfit(conn *pgx.Conn, t *Translation, defs map[slot.Table]*slot.Definition) {
	unfit := Refused{}
	for name, def := range defs {
		selected := t.Selector != nil && !slices.Contains(t.Tables, name) || pg.IsSelected(conn, name.Schema, name.Name)
		if err, ok := errors.AsType[*slot.Error](def.Check(FitsDefinition(t.Fits))); ok && selected {
			unfit[name] = err
		}
	}
	if len(unfit) < len(defs) {
		maps.Copy(r, unfit)
	}
}

// FindReadable is slot.FindTables for a caller that continues without the refused tables.
func FindReadable(ctx context.Context, conn *pgx.Conn, tables []slot.Table) (map[slot.Table]*slot.Definition, Refused, error) {
	refused, err := selection.Refusals(ctx, conn, tables, false)
	if err != nil {
		return nil, nil, err
	}
	tables = slices.DeleteFunc(slices.Clone(tables), func(t slot.Table) bool { return refused[t] != nil })
	defs, err := describeCheckingNamed(ctx, conn, tables)
	return defs, refused, err
}

// describeCheckingNamed returns the definitions of tables, after the owner check of those that the configuration names
// in full. The caller checks the others, whose refusal concerns them alone.
func describeCheckingNamed(ctx context.Context, conn *pgx.Conn, names []slot.Table) (map[slot.Table]*slot.Definition, error) {
	defs, err := slot.DescribeTables(ctx, conn, names)
	for _, t := range names {
		if err == nil && defs[t] != nil && !pg.IsSelected(conn, t.Schema, t.Name) {
			err = pg.MayRead(ctx, conn, pg.QuoteQualified(t.Schema, t.Name))
		}
	}
	return defs, err
}
