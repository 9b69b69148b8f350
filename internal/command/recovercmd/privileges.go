package recovercmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/observe/health"
	"github.com/walpost/walpost/internal/observe/status"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/slot"
)

// noGap is the answer where no gap is known, and the slot is there or the relay polls.
func (r *recovering) noGap(ctx context.Context) error {
	if answer, err := r.Source.NoGapAnswer(ctx, r.Conn); err != nil {
		return err
	} else if answer != "" {
		return r.Say(answer)
	}
	tables, err := r.Tables(ctx)
	if err == nil {
		_, err = slot.CheckPublication(ctx, r.SlotConn, r.Config.Postgres.Publication, tables)
	}
	if err != nil { // events may be missing soon
		return err
	}
	live := status.FetchLive(ctx, r.Config.Admin.Listen, r.info)
	if live != nil && live.UnwrittenGap && live.Protection.Checkpoint != nil {
		return &problem.Error{Code: cli.Findings, Err: errors.New(health.OrUnknown(command.OrEmpty(live.Detail))), HintText: command.OrEmpty(live.Hint)}
	}
	if live != nil && live.StillLooking() {
		return &problem.Error{
			Code: cli.Failure, Err: errors.New("the relay is still looking whether events are missing in Kafka: " + health.OrUnknown(command.OrEmpty(live.Detail))),
			HintText: `run this again in a moment; "walpost status" says how the relay is`,
		}
	}
	if err := r.unseen(ctx); err != nil {
		return err
	}
	return r.Say(noGapText(r.info, live))
}

// noGapText does not call Kafka complete while events may wait in the slot. They are no gap, and recover does not bring them.
func noGapText(info *slot.Info, live *health.Instance) string {
	const none, ask = "no gap is open, so recover has nothing to publish; but ", `; "walpost status" says what to do`
	switch {
	case live != nil && live.State == string(relay.Holding):
		return none + "events wait, because the relay holds: " + strings.ReplaceAll(health.OrUnknown(command.OrEmpty(live.Detail)), "\n", " ") + ask
	case !info.Active:
		return none + "no relay reads the slot, and events may wait in it" + ask
	}
	return "nothing is known to be missing in Kafka"
}

// unreadable is a table that the relay's role may not read, or from which row-level security hides rows.
type unreadable struct {
	Role, Schema, Table string
	Denied, Hidden      bool
	Sequences           []string // of its columns, quoted; after a crash or a promotion they tell whether rows were deleted
}

// The relay's role is in the checkpoint. Where that is missing, who runs this is taken for it.
const unreadableSQL = `
with relay as (
  select coalesce((select to_jsonb(c) ->> 'role' from walpost.checkpoint c join pg_roles on rolname = to_jsonb(c) ->> 'role' where slot = $1), session_user) as name)
select relay.name, n.nspname, c.relname, denied, hidden,
       array(select format('%s.%I', s.relnamespace::regnamespace, s.relname) from pg_depend d join pg_class s on s.oid = d.objid and s.relkind = 'S'
              where d.classid = 'pg_class'::regclass and d.refclassid = d.classid and d.refobjid = c.oid order by 1)
  from relay join pg_roles r on r.rolname = relay.name, unnest($2::text[], $3::text[]) t (schema, name)
  join pg_namespace n on n.nspname = t.schema join pg_class c on c.relnamespace = n.oid and c.relname = t.name
 cross join lateral (select
       not (has_schema_privilege(r.oid, n.oid, 'usage') and has_table_privilege(r.oid, c.oid, 'select')) as denied,
       c.relrowsecurity and not r.rolsuper and not r.rolbypassrls and (c.relforcerowsecurity or not pg_has_role(r.oid, c.relowner, 'usage')) as hidden) u
 where denied or hidden`

func (r *recovering) findUnreadable(ctx context.Context) ([]unreadable, error) {
	var schemas, names []string
	for _, t := range r.tables {
		schemas, names = append(schemas, t.Schema), append(names, t.Name)
	}
	rows, err := r.SlotConn.Query(ctx, unreadableSQL, r.Config.Postgres.Slot, schemas, names)
	if err != nil {
		return nil, pg.Describe(err)
	}
	list, err := pgx.CollectRows(rows, pgx.RowToStructByPos[unreadable])
	if err != nil {
		return nil, pg.Describe(err)
	}
	return list, nil
}

// grants are the statements that let the relay read the outbox; empty: it may.
func (r *recovering) grants() string {
	var list []string
	for _, u := range r.unread {
		role, schema := pg.QuoteIdent(u.Role), pg.QuoteIdent(u.Schema)
		if u.Hidden {
			list = append(list, "alter role "+role+" bypassrls")
		}
		if !u.Denied {
			continue
		}
		list = append(list, fmt.Sprintf("grant usage on schema %s to %s; grant select on %s to %s", schema, role, pg.QuoteQualified(u.Schema, u.Table), role))
		for _, sequence := range u.Sequences {
			list = append(list, "grant select on sequence "+sequence+" to "+role)
		}
	}
	return strings.Join(slices.Compact(list), "; ")
}
