package setup

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// MostOlder rows are counted, and not more.
const MostOlder = 1000

// countOlder counts the rows that are there. It gives none for tables that the role may not read.
func countOlder(ctx context.Context, conn *pgx.Conn, tables []slot.Table) (all int) {
	for _, t := range tables {
		var n int
		sql := fmt.Sprintf("select count(*) from (select from %s limit %d) r", pg.QuoteQualified(t.Schema, t.Name), MostOlder+1)
		if pg.MayRead(ctx, conn, pg.QuoteQualified(t.Schema, t.Name)) == nil && conn.QueryRow(ctx, sql).Scan(&n) == nil {
			all += n
		}
	}
	return min(all, MostOlder+1)
}

// ensureSlot makes the slot on a server, which may be another one than conn's.
func ensureSlot(ctx context.Context, conn, server *pgx.Conn, opt Options, info *slot.Info, steps []step, lost *checkpoint.Gap, replace bool) (*Result, error) {
	result := &Result{}
	for _, s := range steps {
		result.Steps = append(result.Steps, s.Step)
	}
	s := Step{Name: "slot", Object: opt.Slot, State: Unchanged}
	slots, err := existing(ctx, conn, server)
	if err != nil {
		return nil, err
	}
	var later string
	if opt.LaterSlot && !info.Exists {
		if later, err = noteOwed(ctx, conn, server, opt, info); err != nil {
			return nil, err
		}
	}
	owed := opt.LaterSlot && later == ""
	if info.Exists {
		if result.Gaps, err = inherit(ctx, conn, opt, info, slots); err != nil {
			return nil, err
		}
		if opt.Failover && info.Failover != nil && !*info.Failover && !info.InRecovery { // a standby's own slot is never synchronized
			s.Note = "standbys do not synchronize it; to enable that, stop the relay and run on a replication connection: ALTER_REPLICATION_SLOT " +
				opt.Slot + " (FAILOVER true)"
		}
	} else if later != "" && !replace {
		s.State, s.Note = Later, later
	} else {
		var gap bool
		if owed { // the snapshot covers all older rows
			s.Note = "the relay publishes a snapshot of the existing rows first"
		} else if gap, err = noteGap(ctx, conn, opt, info, slots); err != nil {
			return nil, err
		}
		older := countOlder(ctx, conn, opt.Tables)
		lsn, err := checkpoint.Begin(ctx, conn, opt.Slot, info.SystemID, func() (pglogrepl.LSN, error) {
			return createOnStandby(ctx, conn, server, func() (pglogrepl.LSN, error) {
				if replace {
					if err := slot.Drop(ctx, server, opt.Slot); err != nil {
						return 0, err
					}
				}
				return slot.Create(ctx, server, slot.CreateOptions{Name: opt.Slot, Failover: opt.Failover, Standby: info.InRecovery, Wait: opt.Wait, WaitFlag: "--wait"})
			})
		})
		if err == nil {
			err = notePublication(ctx, conn, opt)
		}
		if err != nil {
			return nil, err
		}
		s.State, result.StartLSN = Created, lsn.String()
		if replace {
			s.Note = "replaces a slot that was never read, such as one created by Patroni"
		}
		if !gap && !opt.LaterSlot {
			result.Older = older
		}
		if result.Older > 0 && opt.NoteOlder {
			if err := checkpoint.NoteUndecided(ctx, conn, opt.Slot); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
				return nil, failed("record that rows are older than the slot", err)
			}
		}
		if gap {
			if err := checkpoint.NewSlot(ctx, conn, opt.Slot, info.SystemID, lsn); err != nil {
				return nil, failed("record where the new slot begins", err)
			}
			if result.Gaps, err = checkpoint.OpenGaps(ctx, conn, opt.Slot); err != nil {
				return nil, failed("read the gaps", err)
			}
		}
	}
	notes, err := adopt(ctx, conn, opt, info, slots)
	if err != nil {
		return nil, err
	}
	if s.Note != "" {
		notes = append(notes, s.Note)
	}
	s.Note = strings.Join(notes, "; ")
	result.Steps = append(result.Steps, s)
	if lost != nil && result.Gaps == nil {
		var err error
		if result.Gaps, err = checkpoint.OpenGaps(ctx, conn, opt.Slot); err != nil {
			return nil, failed("read the gaps", err)
		}
	}
	return result, nil
}

// notePublication notes for which outbox the slot is made.
func notePublication(ctx context.Context, conn *pgx.Conn, opt Options) error {
	published, err := slot.CheckPublication(ctx, conn, opt.Publication, opt.Tables)
	if err != nil {
		return err
	}
	published.Incomplete = len(opt.Tables) == 0 && !opt.Messages // unlike a slot for logical messages, it awaits tables
	if err := checkpoint.NotePublication(ctx, conn, opt.Slot, published.Mark()); err != nil {
		return failed("record the slot's publication", err)
	}
	return nil
}
