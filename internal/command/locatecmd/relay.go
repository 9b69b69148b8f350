package locatecmd

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/quarantinecmd"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/sink"
)

// confirmationWait is how long a running relay may take to confirm the latest commits.
const confirmationWait = 3 * time.Second

// readRelay returns the SQL condition for a row that the relay has yet to publish, also with an error. It fails if
// the relay has another source, other topics or another cluster than this command, where events would seem to be stuck.
func (s *search) readRelay(ctx context.Context, db *command.Session) (pending string, err error) {
	s.publish = db.Source.PendingHint(ctx, func() (*pgx.Conn, error) { return db.ConnectAgain(ctx) })
	const everyRow = "true"
	pending = everyRow
	if err := refuseForgottenSource(ctx, db); err != nil {
		return pending, err
	}
	if marks := source.MarksOf(db.Config); marks.Column != "" {
		pending = marks.Column + " is null"
	} else {
		published, err := db.Source.Published(ctx, db.Conn, confirmationWait)
		if err != nil {
			return pending, db.RequireReadableStore(err)
		}
		s.relayLags = published.Behind
		if published.Before != "" {
			pending = pg.WrittenAfter(published.Before)
		}
	}
	s.hasPosition = pending != everyRow
	gaps, err := checkpoint.OpenGaps(ctx, db.Conn, db.Config.Postgres.Slot)
	if err := command.OptionalStore(err); err != nil {
		return pending, err
	}
	for _, gap := range gaps {
		if gap.Reason != checkpoint.OldPrimary && db.Source.RecoverPublishes(gap) {
			s.backfill = db.Source.GapRemedy(gap)
			break
		}
	}
	if err := db.RefuseOtherTopics(ctx); err != nil {
		return pending, err
	}
	return pending, db.RefuseNewKafka(ctx)
}

// refuseForgottenSource returns an error if the command lacks --source poll. A cursor can remain after a switch to a slot.
func refuseForgottenSource(ctx context.Context, db *command.Session) error {
	forgotten := db.ForgottenSource(ctx)
	if forgotten == nil {
		return nil
	}
	info, err := db.Source.Inspect(ctx, db.Conn)
	if err != nil || info.Exists {
		return err
	}
	return forgotten
}

// readQuarantine collects the entries of the selected events from every share.
func (s *search) readQuarantine(ctx context.Context, db *command.Session) error {
	ids := slices.Collect(maps.Keys(s.byID))
	var keys [][]byte
	if s.Event != "" {
		ids = append(ids, s.Event, strings.ToLower(s.Event))
	} else {
		keys = append(keys, []byte(s.Aggregate.ID))
		for key := range s.keys {
			keys = append(keys, []byte(key))
		}
	}
	for _, share := range command.SharesOf(db.Config) {
		entries, err := checkpoint.FindQuarantined(ctx, db.Conn, share, ids, keys, maxEvents+1)
		switch {
		case pg.IsMissingTable(err):
			return nil
		case err != nil:
			return db.RequireReadableStore(err)
		case len(entries) > maxEvents:
			return errTooMany
		}
		hints := map[[2]string]*problem.Remedy{} // by topic and reason, because each takes a scan
		for _, q := range entries {
			cause := [2]string{q.Topic, q.Reason}
			if hints[cause] == nil {
				hints[cause], err = quarantinecmd.HintFor(ctx, db.Conn, share, &q)
			}
			if err != nil {
				return err
			}
			if err := s.addEntry(&q, hints[cause]); err != nil {
				return err
			}
		}
	}
	s.searched = append(s.searched, "the quarantine")
	return nil
}

// addEntry attaches a quarantine entry to its event. An open entry counts at any age, because it blocks newer events.
func (s *search) addEntry(q *checkpoint.Quarantined, hint *problem.Remedy) error {
	rec := sink.Record{Topic: q.Topic, Key: q.Key, Partition: q.Partition, Time: q.Time, Headers: q.Headers}
	seen := s.newEvent(q.EventID, &rec)
	seen.entry = &entry{number: q.Number, state: q.State, reason: q.Reason, hint: hint}
	seen.invalid = q.Row
	known := s.known(seen)
	for _, e := range s.byID[q.EventID] {
		if len(known) == 0 && e.table == q.Table { // its key was replaced
			known = append(known, e)
		}
	}
	for _, e := range known {
		e.entry = seen.entry
		s.expect(q.Topic, q.Key)
	}
	resolved := q.State == checkpoint.StatePublished || q.State == checkpoint.StateDiscarded
	if len(known) > 0 || !s.selects(seen) || resolved && q.Since.Before(s.From) {
		return nil
	}
	s.expect(q.Topic, q.Key)
	return s.add(seen)
}
