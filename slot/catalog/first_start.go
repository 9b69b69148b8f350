package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// FirstStart is the note that a slot has never existed: a line in the comment on the publication that a connector's relay
// has created. Without walpost's tables, nothing else distinguishes a first start from a lost slot (I6).
type FirstStart struct {
	Publication string
	Slot        string
}

// line returns the note's text, which is a stored format.
func (f FirstStart) line() string { return "walpost has not yet created slot " + f.Slot }

// Begin writes the note. Call it in the transaction that creates the publication.
func (f FirstStart) Begin(ctx context.Context, conn *pgx.Conn) error {
	lines, err := f.readComment(ctx, conn)
	if err == nil {
		_, err = conn.Exec(ctx, f.commentSQL(append(lines, f.line())))
	}
	return err
}

// IsPending reports whether the publication has the note.
func (f FirstStart) IsPending(ctx context.Context, conn *pgx.Conn) (bool, error) {
	lines, err := f.readComment(ctx, conn)
	return slices.Contains(lines, f.line()), err
}

// End removes the note, if there is one. The slot must not be streamed before, because a stale note would hide its loss.
func (f FirstStart) End(ctx context.Context, primary *pgx.Conn) error {
	lines, err := f.readComment(ctx, primary)
	if !slices.Contains(lines, f.line()) {
		return err
	}
	statement := f.commentSQL(slices.DeleteFunc(lines, func(line string) bool { return line == f.line() }))
	if _, err = primary.Exec(ctx, statement); err == nil {
		return nil
	}
	cause := pg.Describe(err)
	failure := AppendCause(&problem.Error{
		Kind: ErrInUse, Err: err, // another instance may be removing the note
		Text: fmt.Sprintf("cannot record in the comment on publication %q that slot %q exists: %s", f.Publication, f.Slot, cause.Text),
	})
	if state := pg.SQLState(err); state == pgerrcode.InsufficientPrivilege || state == pgerrcode.ReadOnlySQLTransaction {
		failure.Kind = ErrPublication
		failure.Fix = problem.Do("on the primary, as the publication's owner, run: %s", problem.Literal(statement))
	}
	return failure
}

// readComment returns the lines of the publication's comment.
func (f FirstStart) readComment(ctx context.Context, conn *pgx.Conn) (lines []string, _ error) {
	const query = `select string_to_array(obj_description(oid, 'pg_publication'), e'\n') from pg_publication where pubname = $1`
	if err := conn.QueryRow(ctx, query, f.Publication).Scan(&lines); err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return nil, pg.Describe(err)
	}
	return lines, nil
}

// commentSQL sets the publication's comment. PostgreSQL removes an empty one.
func (f FirstStart) commentSQL(lines []string) string {
	return "comment on publication " + pg.QuoteIdent(f.Publication) + " is " + pg.QuoteLiteral(strings.Join(lines, "\n"))
}
