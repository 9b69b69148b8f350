package poll

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// question makes a query for rows. values is what outbox.whole gives, or unprinted.
type question func(values string, most int) (string, error)

// ask begins to read rows. Those with numbers below behind are left out. Where the server cannot print the next row, or not soon, that
// one comes without its values.
func (s *Stream) ask(query question, behind int64, most int) error {
	if !s.page.refused {
		if err := s.askFor(query, s.outbox.whole(), behind, most); err != nil || !s.page.refused || len(s.page.list) > 0 {
			return err
		}
	}
	asked := time.Now()
	err := s.askFor(query, unprinted, behind, min(most, 2)) // one may be behind
	if s.patience > 0 {
		// It may be the search that takes long, and not the row. Then the next query gets the time for it.
		s.patience = max(s.patience, s.patienceAfter(time.Since(asked)))
	}
	if err == nil && s.page.refused && len(s.page.list) == 0 {
		return &slot.Error{ // to go on would pass over the row
			Kind: slot.ErrTable, Text: fmt.Sprintf("PostgreSQL cannot read the next row of %s, even without its values: a generated column may be too large", s.opt.Table),
			HintText: "select all columns of the newest rows, which shows the server's error; then shorten the row, or drop the generated column",
		}
	}
	s.page.unread = true
	return err
}

func (s *Stream) askFor(query question, values string, behind int64, most int) error {
	sql, err := query(values, most)
	if err != nil {
		return err
	}
	// The server may take seconds to print a row. So it ends early enough for an answer, and the rows until then count.
	within := s.patience / 4
	if values == unprinted {
		within = 0
	}
	return s.runQuery(sql, within, behind, most, s.page.read)
}

// queryPairs calls each with the two integers of every row of a query. It leaves the page empty.
func (s *Stream) queryPairs(sql string, each func(a, b int64)) error {
	return s.runQuery(sql, 0, math.MinInt64, 0, func() error { return s.page.readPairs(each) })
}

// runQuery starts a page, and checks that the answer comes from the session's server and table.
func (s *Stream) runQuery(sql string, within time.Duration, behind int64, most int, read func() error) error {
	s.page.hurried = within > 0
	// No context: keep closes the connection when the session ends.
	err := s.answered(func() error {
		return s.page.query(s.reader.PgConn().Exec(context.Background(), s.outbox.settings(within)+"; "+sql), behind, most, read)
	})
	if pg.SQLState(err) == pgerrcode.UndefinedColumn { // a migration has dropped or renamed a column that the query names
		s.page.replaced = true
	}
	if err != nil && !s.page.replaced { // else the query may name a column that is gone
		return told(err)
	}
	if s.page.server != s.cursor.server {
		return errAnotherServer
	}
	if s.page.replaced {
		return &pg.Error{
			Text: fmt.Sprintf("table %s, its sequence or its schema was altered, or another table has its name now", s.outbox.table), Err: slot.ErrAltered,
			HintText: "no action is needed yet: the relay checks the table again and reports any problem",
		}
	}
	now := time.Now()
	s.skew.Store(int64(s.page.now.Sub(now)))
	s.mu.Lock()
	s.lastSeen = now
	s.mu.Unlock()
	return nil
}

// patienceAfter is for the next answers when one has taken so long.
func (s *Stream) patienceAfter(took time.Duration) time.Duration { return 6*s.opt.Lease + 4*took }

// answered gives a server up that does not answer, though it has answered others of our questions meanwhile. The first look
// at the table has told how long that can take, and those without values have.
func (s *Stream) answered(read func() error) error {
	if s.patience == 0 {
		return read()
	}
	end := time.AfterFunc(s.patience, func() { _ = s.reader.PgConn().Conn().Close() })
	err := read()
	if !end.Stop() && err != nil {
		return fmt.Errorf("PostgreSQL has not responded to a polling query for %s: %w", s.patience.Round(time.Second), err)
	}
	return err
}

// told describes what the server has said, and leaves what we say of it.
func told(err error) error {
	if _, ours := errors.AsType[*slot.Error](err); ours {
		return err
	}
	return pg.Describe(err)
}

// askNew asks for rows that are new. When the lease is to be made longer, that is done in the same transaction. It comes last, because
// it locks the cursor: the look can take long, and keep writes to the cursor meanwhile. So it gives one row: with more, the
// rest could wait until these are published.
func (s *Stream) askNew(most int, query question) error {
	last, before := "", time.Now()
	if !s.opt.Unmoved && s.left() < s.opt.Lease*3/4 {
		last, most = "; "+s.cursor.prolong(), 1
	}
	err := s.ask(func(values string, most int) (string, error) {
		sql, err := query(values, most)
		return sql + last, err
	}, math.MinInt64, most)
	if err != nil || last == "" {
		return err
	}
	if !s.page.held {
		return s.cursor.taken("(unknown)")
	}
	s.until.Store(max(s.until.Load(), int64(before.Add(s.opt.Lease).Sub(started))))
	return nil
}
