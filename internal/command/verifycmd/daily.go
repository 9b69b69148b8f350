package verifycmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/verify"
)

// "walpost verify --daily" compares whole days, and keeps the results in a file.

const oneDay = 24 * time.Hour

// dayLine is a line of the file of --daily. The last line of a day counts.
type dayLine struct {
	Database    string    `json:"database"`
	DatabaseID  string    `json:"database_id"` // of the checkpoint: it tells databases of one name apart
	Slot        string    `json:"slot"`
	Day         string    `json:"day"` // in UTC
	Proven      bool      `json:"proven"`
	Events      int64     `json:"events"`
	Fingerprint string    `json:"fingerprint"`
	ComparedAt  time.Time `json:"compared_at"`
	Text        string    `json:"text"`
}

// CompareDays compares each whole day of the window that the file does not have as proven, and adds a line for it. Without
// --from, the first day is the oldest one of the file, or else the last whole day.
func CompareDays(ctx context.Context, a *command.App, cfg *config.Config, f *Options, opt verify.Options) error {
	const hint = "use a writable file that only --daily writes to"
	ours, err := whoseDays(ctx, a, cfg)
	if err != nil {
		return err
	}
	file, err := os.OpenFile(f.Daily, os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o644)
	if err != nil {
		return cli.UsageError("--daily: "+err.Error(), hint)
	}
	defer func() { _ = file.Close() }() // each line was synced
	known, err := readDays(file, &ours)
	if err != nil {
		return cli.UsageError("--daily: "+f.Daily+": "+err.Error(), hint)
	}
	end := opt.To.UTC().Truncate(oneDay)
	first := end.Add(-oneDay)
	for day := range known {
		if day.Before(first) {
			first = day
		}
	}
	if !opt.From.IsZero() {
		first = opt.From.UTC().Truncate(oneDay)
	}
	if !first.Before(end) {
		return cli.UsageError("--daily compares whole days, and none has ended since --from", "pass an earlier --from, or omit --daily")
	}
	open, uncomparable, mend := 0, 0, problem.Do("fix the findings")
	write := func(day time.Time, line dayLine) error {
		known.add(day, line)
		if err := errors.Join(json.NewEncoder(file).Encode(line), file.Sync()); err != nil {
			return fmt.Errorf("--daily: %w", err)
		}
		return nil
	}
	var todo []time.Time
	for day := first; day.Before(end); day = day.Add(oneDay) {
		todo = append(todo, day)
	}
	for ; len(todo) > 0; todo = todo[1:] {
		day := todo[0]
		if known[day].Proven {
			continue
		}
		opt.From, opt.To, opt.Whole = day, day.Add(oneDay), false
		report, failed := CompareWindow(ctx, a, cfg, f, opt)
		line := ours
		line.Day, line.ComparedAt, line.Text = day.Format(time.DateOnly), time.Now().UTC(), "The comparison did not finish."
		if failed == nil {
			line.Proven = report.Proven()
			// A proven day is not compared again, so the file would never tell what has become of these events.
			if slices.ContainsFunc(report.Settled, func(s verify.Settled) bool { return s.What == "quarantined" }) {
				line.Proven, mend = false, problem.Do("resolve the events in quarantine (%q shows them), fix the findings if there are any", walpost.QuarantineList)
			}
			line.Events, line.Fingerprint = report.Events, Fingerprint(report.Report)
			line.Text, failed = sentence(report.Report, len(report.Gaps) > 0), printVerified(a, report)
		}
		// A deleted row counts by the time in its id, which may be of the day before or after. A finding goes there with it.
		for _, beside := range []time.Time{day.Add(-oneDay), day.Add(oneDay)} {
			if other := known[beside]; other.Proven && failed == nil && line.Events < known[day].Events {
				other.Proven, other.ComparedAt, other.Text = false, line.ComparedAt, "This day must be compared again: cleanup may have moved events of "+line.Day+" to it."
				if err := write(beside, other); err != nil {
					return err
				}
				if !slices.Contains(todo, beside) {
					todo = append(todo, beside)
				}
			}
		}
		// A day that has failed gets its line, too. Else tomorrow's run might begin behind it.
		if err := write(day, line); err != nil {
			return err
		}
		if failed != nil {
			return failed
		}
		if report.Uncomparable() {
			uncomparable++
		} else if !line.Proven {
			open++
		}
	}
	days := first.Format(time.DateOnly) + " to " + end.Add(-oneDay).Format(time.DateOnly)
	if open > 0 {
		return &problem.Error{
			Code: cli.Findings, Err: fmt.Errorf("from %s, not proven: %s", days, words.Plural(int64(open), "day")),
			Fix: problem.Do("%s, and run this again; if they cannot be fixed, start after that day with --from", mend),
		}
	}
	if uncomparable > 0 {
		return cli.SilentExit(cli.Usage)
	}
	a.Note("all days from " + days + " are proven; " + f.Daily + " has their fingerprints")
	return nil
}

// whoseDays gives the beginning of a line.
func whoseDays(ctx context.Context, a *command.App, cfg *config.Config) (line dayLine, err error) {
	err = a.Run(ctx, cfg, verifySpec, func(s *command.Session) error {
		line = dayLine{Database: s.Conn.Config().Database, Slot: cfg.Postgres.Slot}
		left, err := checkpoint.Read(ctx, s.Conn, line.Slot)
		if left != nil {
			line.DatabaseID = left.DatabaseID + left.Installation
		}
		return s.RequireReadableStore(err)
	})
	return line, err
}

// knownDays has the last line of each day.
type knownDays map[time.Time]dayLine

func (k knownDays) add(day time.Time, line dayLine) {
	if line.Fingerprint == "" { // its comparison has failed, and has counted nothing
		line.Events = k[day].Events
	}
	k[day] = line
}

// readDays gives the days that the file has for this database and slot.
func readDays(file io.Reader, ours *dayLine) (knownDays, error) {
	known := make(knownDays)
	for lines := json.NewDecoder(file); ; {
		var line dayLine
		if err := lines.Decode(&line); errors.Is(err, io.EOF) {
			return known, nil
		} else if err != nil {
			return nil, err
		}
		day, err := time.Parse(time.DateOnly, line.Day)
		if err != nil {
			return nil, err
		}
		if line.Database == ours.Database && line.DatabaseID == ours.DatabaseID && line.Slot == ours.Slot {
			known.add(day, line)
		}
	}
}

// Fingerprint formats the hash of the events' ids.
func Fingerprint(r *verify.Report) string { return fmt.Sprintf("%016x", r.Fingerprint) }
