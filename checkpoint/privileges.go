package checkpoint

import (
	"context"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
)

// usableHint names the missing grants, or the command that makes the tables.
func usableHint(err error, conn *pgx.Conn) string {
	grants := Grants(pg.QuoteIdent(conn.Config().User))
	switch state := pg.SQLState(err); {
	case state == pgerrcode.InsufficientPrivilege:
		if strings.Contains(err.Error(), "row-level security") {
			return "alter table " + strings.Join(Tables, " disable row level security; alter table ") + " disable row level security"
		}
		return strings.Join(grants, "; ")
	case state == pgerrcode.ReadOnlySQLTransaction, conn.PgConn().ParameterStatus("in_hot_standby") == "on":
		return "also name the primary in postgres.dsn: a standby is read-only"
	}
	return `run "walpost init" to create or upgrade walpost's tables`
}

const usable = `
select pg_is_in_recovery(), ` + Current + `, row_security_active('walpost.checkpoint') or row_security_active('walpost.checkpoint_offset') or row_security_active('walpost.gap'), (
  select coalesce(min(name) filter (where not has_table_privilege('walpost.' || name, privilege)), '') from (values
    ('checkpoint', 'select'), ('checkpoint', 'insert'), ('checkpoint', 'update'), ('checkpoint_offset', 'select'),
    ('checkpoint_offset', 'insert'), ('checkpoint_offset', 'update'), ('checkpoint_offset', 'delete'),
    ('gap', 'select'), ('gap', 'insert'), ('gap', 'update')) r (name, privilege))`

// Usable is ErrNoStore while a relay could not claim the checkpoint, or not save it. It changes
// nothing.
func (s *Store) Usable(ctx context.Context) error {
	return s.do(ctx, "check access to the checkpoint", func(conn *pgx.Conn) error {
		var standby, current, hidden bool
		var denied string
		switch err := conn.QueryRow(ctx, usable).Scan(&standby, &current, &hidden, &denied); {
		case err != nil:
			return err
		case standby: // as the server would say it
			return &pgconn.PgError{Severity: "ERROR", Code: pgerrcode.ReadOnlySQLTransaction, Message: "the server is a standby"}
		case hidden:
			return &pgconn.PgError{Severity: "ERROR", Code: pgerrcode.InsufficientPrivilege, Message: "row-level security hides walpost's tables"}
		case denied != "": // as the server would say it
			return &pgconn.PgError{Severity: "ERROR", Code: pgerrcode.InsufficientPrivilege, Message: "permission denied for table " + denied}
		case !current:
			return ErrNoStore
		}
		return nil
	})
}

// Hidden is what a role knows of walpost's tables that may not read them. It is of all slots of the database.
type Hidden struct {
	Quarantine bool // events may be in quarantine
	History    bool // a relay has published, or a gap was noted
}

// hiddenSQL needs no right on the tables. Where the server has counted no row, as after a crash, the
// size tells whether there was one.
const hiddenSQL = `
select count(*) filter (where relname = 'quarantine') > 0, count(*) filter (where relname <> 'quarantine') > 0
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
 where nspname = 'walpost' and relname in ('quarantine', 'checkpoint_offset', 'gap')
   and case when pg_stat_get_tuples_inserted(c.oid) > 0 then pg_stat_get_live_tuples(c.oid) > 0 else pg_relation_size(c.oid) > 0 end is not false`

// ReadHidden looks which of walpost's tables have rows.
func ReadHidden(ctx context.Context, conn *pgx.Conn) (h Hidden, err error) {
	err = pg.InquireRow(ctx, conn, hiddenSQL).Scan(&h.Quarantine, &h.History)
	return h, err
}

// Hidden is ReadHidden.
func (s *Store) Hidden(ctx context.Context) (h Hidden, err error) {
	err = s.do(ctx, "check which of walpost's tables have rows", func(conn *pgx.Conn) error {
		h, err = ReadHidden(ctx, conn)
		return err
	})
	return h, err
}

// UnreadText is for a role that may not read tables which have History.
//
// Deprecated: walpost no longer prints this text.
const UnreadText = "it is not known whether events are missing in Kafka: this role may not read what earlier relays have noted in walpost's tables, as after a restore without grants"
