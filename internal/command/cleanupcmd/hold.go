package cleanupcmd

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/internal/source/cleanup"
)

// Legal holds, which exempt outbox rows from cleanup.

// HoldOptions are the options of add and remove.
type HoldOptions struct {
	Tenant, Aggregate, Until, Reason string
	Plan                             bool
}

// runOnHolds calls do in a session that requires the table walpost.hold.
func runOnHolds(ctx context.Context, a *command.App, do func(*command.Session) error) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	return a.Run(ctx, cfg, command.Spec{Purpose: "hold"}, func(s *command.Session) error {
		err := do(s)
		hint := problem.Do("%q creates the table; %q grants the privileges", walpost.Init, walpost.InitGrantRelay)
		if pg.SQLState(err) == pgerrcode.InsufficientPrivilege {
			hint = problem.Do("use a role that may change holds, which the relay's role should not. "+
				"It needs the grants of %q, and: grant select, insert, delete on walpost.hold to %s",
				walpost.InitGrantRelay, pg.QuoteIdent(s.Conn.Config().User))
		}
		return command.RequireStore(err, hint)
	})
}

// AddHold places a legal hold.
func AddHold(ctx context.Context, a *command.App, f *HoldOptions) error {
	h := checkpoint.RetentionHold{Tenant: f.Tenant, Reason: f.Reason, By: command.Operator()}
	if f.Aggregate != "" {
		of, err := command.ParseAggregate(f.Aggregate)
		if err != nil {
			return cli.UsageError("--aggregate: "+err.Error(), "for example order/4711")
		}
		h.AggregateType, h.Aggregate = of.Type, of.ID
	}
	if h.Tenant == "" && h.AggregateType == "" {
		return cli.UsageError("no rows are selected", "pass --aggregate or --tenant")
	}
	if err := command.RequireReason(f.Reason, f.Plan); err != nil {
		return err
	}
	if f.Until != "" {
		at, err := config.ParseTime(f.Until, time.Now())
		if d, notDuration := config.ParseDuration(f.Until); err == nil && notDuration == nil {
			at = time.Now().Add(d)
		}
		if err != nil {
			return cli.UsageError("--until: "+err.Error(), "use 2027-06-30, 2027-06-30T14:00 or a duration such as 90d")
		}
		if !at.After(time.Now()) {
			return cli.UsageError(fmt.Sprintf("--until: %q is not in the future", f.Until), "use a date (2027-06-30) or a timestamp (2027-06-30T14:00, UTC by default)")
		}
		h.Until = at
	}
	op := command.Operation{Reason: f.Reason, Plan: []string{"keep the rows of " + HoldText(&h)}}
	if f.Plan {
		return a.PrintSteps(op.Plan)
	}
	return runOnHolds(ctx, a, func(s *command.Session) error {
		return s.Operate(ctx, op, func(ctx context.Context, _ string) (string, error) {
			id, err := checkpoint.AddRetentionHold(ctx, s.Conn, h)
			if err != nil {
				return "", command.DescribeUnlessNoStore(err)
			}
			covers := "its rows could not be counted"
			if rows, err := scopeHold(ctx, s, id, h.Tenant); err == nil {
				if covers = "it covers " + words.Plural(int64(rows), "row") + " now"; rows > mostHeld {
					covers = fmt.Sprintf("it covers more than %d rows now", mostHeld)
				}
				if rows == 0 {
					a.Warn(fmt.Sprintf("hold %d covers no row of the configured tables yet", id),
						problem.Do("names are case sensitive. If one is misspelt, add the correct hold and remove this one: %q", walpost.HoldRemove.With(id)))
				}
			}
			return fmt.Sprintf("hold %d: no row of %s is deleted from now on; %s", id, HoldText(&h), covers), nil
		})
	})
}

// mostHeld rows of a new hold are counted.
const mostHeld = 1000

// scopeHold exempts other tenants' tables from a new hold, or warns that it cannot, and counts up to mostHeld+1 held rows.
func scopeHold(ctx context.Context, s *command.Session, id int64, tenant string) (int, error) {
	tables, err := cleanup.Tables(ctx, s.Conn, s.Outbox, s.Config)
	if err != nil {
		return 0, err
	}
	if err := retention.LogHoldScope(ctx, s.Conn, s.Config.Postgres.Slot, tables, id, tenant); err != nil {
		s.Warn(fmt.Sprintf("hold %d also applies to the other tenants' tables: cannot write to the operator log: %v", id, pg.Describe(err)),
			problem.Do("add the hold again as the owner of walpost's tables, and remove this one"))
	}
	var whole []string
	for i := range tables {
		if tenant != "" && tables[i].IgnoresTenant(tenant) {
			whole = append(whole, tables[i].Def.String())
		}
	}
	if whole != nil {
		s.Warn(fmt.Sprintf("hold %d applies to every tenant's rows in %s: no column or header identifies those of tenant %q", id, words.FirstNames(whole), tenant),
			problem.Do("check the tenant's spelling; a table needs a column tenant_id or tenant, or a header such as {name: tenant_id, value: <schema>}"))
	}
	return retention.CountHeld(ctx, s.Conn, tables, id, mostHeld+1)
}

func HoldText(h *checkpoint.RetentionHold) string {
	text := ""
	switch {
	case h.Aggregate != "":
		text = "aggregate " + cli.Printable([]byte(h.AggregateType+"/"+h.Aggregate))
	case h.AggregateType != "":
		text = "aggregate type " + cli.Printable([]byte(h.AggregateType))
	}
	if h.Tenant != "" {
		if text != "" {
			text += " of "
		}
		text += "tenant " + cli.Printable([]byte(h.Tenant))
	}
	if !h.Until.IsZero() {
		text += " until " + h.Until.UTC().Format(time.RFC3339)
	}
	return text
}

// RemoveHold lifts the legal hold with this number.
func RemoveHold(ctx context.Context, a *command.App, f *HoldOptions, number string) error {
	id, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return cli.UsageError(fmt.Sprintf("%q is not a valid hold ID", number), problem.Do("%q shows the IDs", walpost.HoldList))
	}
	if err := command.RequireReason(f.Reason, f.Plan); err != nil {
		return err
	}
	op := command.Operation{Reason: f.Reason, Plan: []string{fmt.Sprintf("remove hold %d: its rows are deleted when they are old enough", id)}}
	if f.Plan {
		return a.PrintSteps(op.Plan)
	}
	return runOnHolds(ctx, a, func(s *command.Session) error {
		return s.Operate(ctx, op, func(ctx context.Context, _ string) (string, error) {
			removed, err := checkpoint.RemoveRetentionHold(ctx, s.Conn, id)
			if err == nil && !removed {
				return "", &problem.Error{Code: cli.Findings, Err: fmt.Errorf("there is no hold %d", id), Fix: problem.Do("%q shows the IDs", walpost.HoldList)}
			}
			return fmt.Sprintf("hold %d removed", id), err
		})
	})
}
