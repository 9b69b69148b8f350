package changes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// untouched is the tenant that no step changes.
const untouched = "a"

// tenant is a schema with an outbox table.
type tenant struct {
	name    string // a letter, which follows the underscore in every name that its schema has
	schema  string
	defect  string // a key of defects, or empty
	closed  bool   // renamed away, and no longer written to
	created time.Time
	changed time.Time
}

// sql fills the tenant's schema into a statement.
func (t *tenant) sql(statement string) string {
	return strings.ReplaceAll(statement, "<schema>", t.schema)
}

const createSQL = `create schema <schema>;
create table <schema>.outbox (
  seq bigint generated always as identity, id uuid primary key default gen_random_uuid(), aggregatetype text not null default 'order',
  aggregateid text not null, type text not null default 'Changed', payload text, created_at timestamptz not null default now())`

const dropSQL = `drop schema <schema> cascade`

// publishSQL is what the manual recommends for the migration that creates a table.
const publishSQL = `grant usage on schema <schema> to relay; grant select on <schema>.outbox to relay;
do $$ begin if exists (select from pg_publication) then alter publication walpost add table <schema>.outbox; end if; end $$`

// defects has the statements that break and repair a table, and the words by which a finding names the defect.
var defects = map[string]struct {
	cause, repair string
	symptom       *regexp.Regexp
}{
	"column": {
		`alter table <schema>.outbox rename payload to body`,
		`alter table <schema>.outbox rename body to payload`,
		regexp.MustCompile("payload|non-outbox"),
	},
	"row-security": {
		`alter table <schema>.outbox enable row level security`,
		`alter table <schema>.outbox disable row level security`,
		regexp.MustCompile("security"),
	},
}

// exec runs statements as the owner.
func (r *round) exec(ctx context.Context, sql string) error {
	first, _, _ := strings.Cut(sql, "\n")
	r.log.Printf("SQL: %s", first)
	ctx, cancel := context.WithTimeout(ctx, r.opt.Patience) // walpost must not block a migration for long
	defer cancel()
	_, err := r.db.Exec(ctx, sql)
	return err
}

func (r *round) newTenant() *tenant {
	name := string(rune('a' + len(r.tenants)))
	t := &tenant{name: name, schema: "tenant_" + name}
	r.tenants = append(r.tenants, t)
	return t
}

// chooseTenant returns the tenant that a step changes.
func (r *round) chooseTenant(s step) *tenant {
	open := slices.DeleteFunc(slices.Clone(r.tenants), func(t *tenant) bool { return t.closed || t.name == untouched })
	slices.SortStableFunc(open, func(a, b *tenant) int { return b.changed.Compare(a.changed) })
	return open[s.tenant%len(open)]
}

// awaitNotice reports whether the relay shows that it knows a tenant's table, by an event or by a finding.
func (r *round) awaitNotice(ctx context.Context, t *tenant) bool {
	return t.created.IsZero() || await(ctx, 4*checkInterval, func() bool {
		return r.hasFlowed(t.name, t.created) || time.Since(t.created) > 2*checkInterval && slices.ContainsFunc(r.relayFindings(ctx), t.isNamedIn)
	})
}

// isNamedIn reports whether a finding names the tenant's schema, by any name that it has had.
func (t *tenant) isNamedIn(f finding) bool { return t.isNamedBy(f.Text + f.Detail + f.steps()) }

func (t *tenant) isNamedBy(text string) bool {
	return strings.Contains(text, "tenant_"+t.name) || strings.Contains(text, "closed_"+t.name)
}

// addTenant signs a tenant up. The variants are those of createTable.
func (r *round) addTenant(ctx context.Context, s step) error {
	r.schemaMu.Lock()
	defer r.schemaMu.Unlock()
	return r.createTable(ctx, r.newTenant(), s.variant, nil)
}

// resetTenant drops a tenant's schema and creates an empty one.
func (r *round) resetTenant(ctx context.Context, s step) error {
	r.schemaMu.Lock()
	defer r.schemaMu.Unlock()
	t := r.chooseTenant(s)
	if err := r.exec(ctx, t.sql(dropSQL)); err != nil {
		return err
	}
	return r.createTable(ctx, t, s.variant, nil)
}

// restoreTenant dumps and drops a tenant's schema, and restores it after a pause.
func (r *round) restoreTenant(ctx context.Context, s step) error {
	r.schemaMu.Lock()
	defer r.schemaMu.Unlock()
	t := r.chooseTenant(s)
	var dump bytes.Buffer
	if _, err := r.db.PgConn().CopyTo(ctx, &dump, t.sql(`copy <schema>.outbox to stdout`)); err != nil {
		return err
	}
	if err := r.exec(ctx, t.sql(dropSQL)); err != nil {
		return err
	}
	t.closed = true
	r.schemaMu.Unlock()
	pause(ctx, 2*s.pause)
	r.schemaMu.Lock()
	t.closed = false
	return r.createTable(ctx, t, s.variant, &dump)
}

// createTable creates a tenant's table, loads the dump if there is one, and writes an event, all in one transaction.
// The variant "published" also adds the table to the publication, "published-late" does so after the event, and the
// name of a defect creates it broken.
func (r *round) createTable(ctx context.Context, t *tenant, variant string, dump *bytes.Buffer) error {
	t.defect = ""
	t.created = time.Now()
	t.changed = t.created
	var first event
	err := pgx.BeginFunc(ctx, r.db, func(pgx.Tx) error {
		err := r.exec(ctx, t.sql(createSQL))
		if err == nil && dump != nil {
			_, err = r.db.PgConn().CopyFrom(ctx, dump, t.sql(`copy <schema>.outbox from stdin`))
			err = errors.Join(err, r.exec(ctx, t.sql(`select setval('<schema>.outbox_seq_seq', max(seq)) from <schema>.outbox`)))
		}
		if err != nil {
			return err
		}
		if variant == "published" {
			err = r.exec(ctx, t.sql(publishSQL))
		} else if variant != "unpublished" && variant != "published-late" {
			err = r.setDefect(ctx, t, variant)
		}
		if err == nil {
			first, err = r.insertEvent(ctx, r.db, t, t.name+"0")
		}
		if err == nil && variant == "published-late" {
			err = r.exec(ctx, t.sql(publishSQL))
		}
		return err
	})
	if err == nil {
		r.noteCommit(first)
	}
	return err
}

// renameTenant renames a schema, either to a name that is still "selected", or "away", which closes the tenant.
func (r *round) renameTenant(ctx context.Context, s step) error {
	r.schemaMu.Lock()
	defer r.schemaMu.Unlock()
	t := r.chooseTenant(s)
	old := t.schema
	t.changed = time.Now()
	t.closed = s.variant == "away"
	t.schema += "2"
	if t.closed {
		t.schema = "closed_" + t.name
	}
	if t.closed {
		r.noteUnselected(t)
	}
	return r.exec(ctx, fmt.Sprintf(`alter schema %s rename to %s`, old, t.schema))
}

// breakTenant gives a table the variant's defect. The application keeps writing to it.
func (r *round) breakTenant(ctx context.Context, s step) error {
	r.schemaMu.Lock()
	defer r.schemaMu.Unlock()
	t := r.chooseTenant(s)
	t.changed = time.Now()
	if s.variant == "column" {
		r.noteUnselected(t)
	}
	return r.setDefect(ctx, t, s.variant)
}

// noteUnselected adds a tenant that relays cannot select to closedAfterKill, unless a killed relay's successor has published already.
func (r *round) noteUnselected(t *tenant) {
	if !r.killed.IsZero() && !r.hasFlowed(untouched, r.killed) {
		r.history.closedAfterKill = append(r.history.closedAfterKill, t.name)
	}
}

// setDefect repairs a table's defect, if it has one, and causes the given one, if any. The caller holds schemaMu.
func (r *round) setDefect(ctx context.Context, t *tenant, defect string) error {
	sql := defects[t.defect].repair + "; " + defects[defect].cause
	t.defect = defect
	return r.exec(ctx, t.sql(strings.Trim(sql, "; ")))
}
