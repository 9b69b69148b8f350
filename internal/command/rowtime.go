package command

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/record/zone"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// ParseRange parses the values of --from and --to. An empty value gives the zero time.
func ParseRange(fromText, toText string, now time.Time) (from, to time.Time, err error) {
	const hint = "use a timestamp (2026-12-02T14:00, UTC by default) or an age (90m)"
	if from, err = config.ParseTime(fromText, now); fromText != "" && err != nil {
		return from, to, cli.UsageError("--from: "+err.Error(), hint)
	}
	if to, err = config.ParseTime(toText, now); toText != "" && err != nil {
		return from, to, cli.UsageError("--to: "+err.Error(), hint)
	}
	return from, to, nil
}

// RowTimes returns the SQL expression that dates each table's rows, by table name. column is that of tablescan.WrittenAt.
func (s *Session) RowTimes(ctx context.Context, defs []*catalog.Definition, column string) (map[string]string, error) {
	times := make(map[string]string)
	for _, def := range defs {
		written, err := tablescan.WrittenAt(ctx, s.Conn, def, column)
		if err == nil {
			times[def.String()] = written
		} else if !errors.Is(err, catalog.ErrTable) {
			return nil, err
		}
	}
	return times, nil
}

// CheckTimeRange prints the column by which a range of time selects rows. It refuses one that needs retention.time_zone.
func (s *Session) CheckTimeRange(ctx context.Context, column string) error {
	set, err := s.Outbox.Resolve(ctx, s.Conn, tables.ForLookup)
	if err != nil {
		return s.RequireReadableStore(err)
	}
	times, err := s.RowTimes(ctx, set.Readable(), column)
	if err != nil {
		return err
	}
	for _, def := range set.Readable() {
		if unknown := zone.Check(def, times[def.String()]); unknown != nil {
			return &problem.Error{Code: cli.Usage, Err: fmt.Errorf("cannot select rows by time: %w", unknown), Fix: unknown.Remedy()}
		}
	}
	if len(times) > 0 && !s.JSON() {
		distinct := slices.Compact(slices.Sorted(maps.Values(times)))
		s.Note("rows are selected by the time in " + cli.OneLine(strings.Join(distinct, ", ")))
	}
	return nil
}
