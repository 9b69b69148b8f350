package setup

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// Review checks the outbox tables after Run or Poll. It adds notes to their steps, and returns warnings about what
// works but is probably not intended.
func Review(ctx context.Context, conn *pgx.Conn, opt Options, result *Result) (warnings []*slot.Error, err error) {
	for _, t := range opt.Tables {
		i := slices.IndexFunc(result.Steps, func(s Step) bool { return s.Name == "table" && s.Object == t.String() })
		if err := noteDefaultPrivileges(ctx, conn, opt, t, &result.Steps[i]); err != nil {
			return nil, failed("check the default privileges on "+t.String(), err)
		}
	}
	exposed, err := exposure(ctx, conn, opt)
	if err != nil {
		return nil, failed("check the privileges on the outbox", err)
	}
	if exposed != nil {
		warnings = append(warnings, exposed)
	}
	if opt.Polls { // a row that moves keeps its transaction id and its mark
		return warnings, nil
	}
	moving, err := rowMovement(ctx, conn, opt.Tables)
	if err != nil {
		return warnings, failed("check the partition keys of the outbox", err)
	}
	return append(warnings, moving...), nil
}

func quotedNames(tables []slot.Table) []string {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = pg.QuoteQualified(t.Schema, t.Name)
	}
	return names
}
