package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot"
)

const (
	checkpointSQL = `select to_regclass('walpost.checkpoint') is not null and to_regclass('walpost.checkpoint_offset') is not null`

	signedSQL = `select ` + checkpoint.Signed
)

// planCheckpoint also makes the schema, unless the table's guard does.
func planCheckpoint(ctx context.Context, conn *pgx.Conn, guarded bool) (step, error) {
	s := step{Step: Step{Name: "checkpoint", Object: "walpost.checkpoint", State: Unchanged}}
	var there, signed, behind, schema bool
	if err := conn.QueryRow(ctx, checkpointSQL).Scan(&there); err != nil {
		return s, failed("check for the checkpoint tables", err)
	}
	if there {
		tables, err := checkpoint.ReadSchema(ctx, conn)
		if err == nil {
			err = conn.QueryRow(ctx, signedSQL).Scan(&signed)
		}
		if err != nil {
			return s, failed("check the checkpoint tables", err)
		}
		if !signed {
			s.State, s.statements = Upgraded, append(checkpoint.Upgrade(), checkpoint.Renumber())
			return s, nil
		}
		if migration := tables.Migration(); migration != "" {
			s.State, s.statements = Upgraded, []string{migration, checkpoint.Renumber()}
			return s, nil
		}
		if err := pg.InquireRow(ctx, conn, "select "+checkpoint.NumbersBehind()).Scan(&behind); err != nil {
			return s, failed("check the sequences of the checkpoint tables", err)
		}
		if behind {
			s.State, s.statements = Upgraded, []string{checkpoint.Renumber()}
		}
		return s, nil
	}
	if err := conn.QueryRow(ctx, guardSchemaSQL).Scan(&schema); err != nil {
		return s, failed("check for the schema of the checkpoint tables", err)
	}
	s.State = Created
	if !schema && !guarded {
		s.statements = append(s.statements, createSchema)
	}
	s.statements = append(s.statements, checkpoint.Upgrade()...)
	return s, nil
}

// read gives what is known of a slot of that name; nil: nothing.
func read(ctx context.Context, conn *pgx.Conn, name string) (*checkpoint.Checkpoint, error) {
	var c *checkpoint.Checkpoint
	err := pg.Savepoint(ctx, conn, func() (err error) {
		c, err = checkpoint.Read(ctx, conn, name)
		return err
	})
	if errors.Is(err, checkpoint.ErrNoStore) {
		return nil, nil
	}
	if err != nil {
		return nil, failed("read the checkpoint", err)
	}
	return c, nil
}

func made(steps []step, name string) bool {
	return slices.ContainsFunc(steps, func(s step) bool { return s.Name == name && s.State == Created })
}

// noteUnpublished is called when a publication was made for a slot that is there. What was
// committed before comes from the table. A relay that has published before finds that out by
// itself.
func noteUnpublished(ctx context.Context, conn *pgx.Conn, opt Options, left *checkpoint.Checkpoint) error {
	if left == nil || left.LSN > 0 {
		return nil
	}
	end, _, err := slot.Ended(ctx, conn)
	if err == nil {
		err = checkpoint.NoteGap(ctx, conn, opt.Slot, checkpoint.Gap{
			From: left.Began, To: end, Reason: checkpoint.PublicationChanged, PublishedBefore: left.PublishedBefore,
			Detail: fmt.Sprintf("publication %q did not exist", opt.Publication),
		})
	}
	if err != nil {
		return failed("record the gap", err)
	}
	return nil
}

// The column is younger than the quarantine.
const lostSQL = `
select to_regclass('walpost.checkpoint') is null
    or to_regclass('walpost.quarantine') is null and exists (select from pg_attribute where attrelid = to_regclass('walpost.checkpoint') and attname = 'releasing' and not attisdropped)`

// lostCheckpoint is a gap when a relay has published from the slot, and its tables are missing.
// Then it is not known which events were published, and which were in quarantine. Debezium has no
// such tables. So with a connector's configuration (opt.Wider), they are only missing if a relay
// has used the slot last.
func lostCheckpoint(ctx context.Context, conn *pgx.Conn, opt Options, info *slot.Info) (*checkpoint.Gap, error) {
	used := strings.HasPrefix(info.HolderApplication, "walpost/")
	if !opt.Checkpoint || !info.Exists || opt.Wider && !used {
		return nil, nil
	}
	var lost bool
	if err := conn.QueryRow(ctx, lostSQL).Scan(&lost); err != nil {
		return nil, failed("check for the checkpoint tables", err)
	}
	var err error
	if lost && !used {
		used, err = slot.Used(ctx, conn, opt.Slot)
	}
	if err != nil || !lost || !used {
		return nil, err
	}
	gap := &checkpoint.Gap{
		Reason: checkpoint.CheckpointMissing,
		Detail: fmt.Sprintf("slot %q was in use, and walpost's tables were gone, with the events in quarantine", opt.Slot),
	}
	if gap.To, _, err = slot.Ended(ctx, conn); err != nil {
		return nil, failed("read the end of the WAL", err)
	}
	for _, t := range opt.Tables {
		def, err := slot.FindTable(ctx, conn, t)
		if err != nil {
			return nil, err
		}
		if def != nil {
			gap.Tables = append(gap.Tables, stored.Table{OID: def.OID, Name: t.String()}.String())
		}
	}
	return gap, nil
}

// noteGap makes durable what a new slot would hide: events were published from a slot
// of this name, and what committed since will not come from the new one. It comes
// before the slot is made, so that nothing can happen in between.
//
// The same tables may have been published from a slot of another name.
func noteGap(ctx context.Context, conn *pgx.Conn, opt Options, info *slot.Info, existing []string) (found bool, err error) {
	name, from := opt.Slot, opt.Slot
	c, err := checkpoint.Read(ctx, conn, name)
	if err == nil && c == nil {
		if opt.Switches {
			return false, nil
		}
		if from, err = copyCheckpoint(ctx, conn, opt, info, existing); err == nil && from != "" {
			c, err = checkpoint.Read(ctx, conn, name)
		}
	} else if err == nil {
		if err = checkpoint.TakeBack(ctx, conn, name, c.LSN, existing); err == nil {
			err = othersSince(ctx, conn, opt)
		}
	}
	if errors.Is(err, checkpoint.ErrNoStore) {
		return false, nil
	}
	if err != nil {
		return false, failed("read the checkpoint", err)
	}
	another := info.SystemID != "" && c != nil && c.SystemID != "" && info.SystemID != c.SystemID
	if !c.Known() || c.LSN == 0 && another {
		return false, nil
	}
	open, err := checkpoint.OpenGaps(ctx, conn, name)
	if err != nil {
		return false, failed("read the gaps", err)
	}
	noted := slices.IndexFunc(open, func(g checkpoint.Gap) bool { return g.To == 0 && !g.Unconfigured() }) // by the relay
	if noted >= 0 && !another {
		return true, nil
	}
	gap := checkpoint.Gap{
		From: max(c.LSN, c.Began), Reason: checkpoint.SlotMissing, PublishedBefore: c.PublishedBefore,
		Detail: fmt.Sprintf("slot %q was dropped or lost, and walpost has published from it up to %s", name, c.LSN),
	}
	if from != name {
		gap.Detail = fmt.Sprintf("slot %q is new, and walpost has published these tables from slot %q up to %s", name, from, c.LSN)
	}
	if c.LSN == 0 {
		gap.Detail = fmt.Sprintf("slot %q was dropped or lost; nothing was published from it", name)
	}
	switch {
	case another && c.Original:
		gap.Reason = checkpoint.Upgraded
		gap.Detail = fmt.Sprintf("the cluster was upgraded, and slot %q was not migrated", name)
	case another:
		gap.Reason, gap.PublishedBefore = checkpoint.AnotherCluster, "" // transaction ids say nothing here
		gap.Detail = fmt.Sprintf("walpost has published up to %s of another database cluster (system identifier %s), as before a dump", c.LSN, c.SystemID)
	}
	if noted >= 0 && opt.Messages { // a second gap only tells which rows to read: the first one gets the better detail
		gap.From, gap.Reason = open[noted].From, open[noted].Reason
	}
	if err := checkpoint.NoteGap(ctx, conn, name, gap); err != nil {
		return false, failed("record the gap", err)
	}
	return true, nil
}

// othersSince lets the events count that others have published since there was a slot of this name.
func othersSince(ctx context.Context, conn *pgx.Conn, opt Options) error {
	oids, names, err := slot.Identify(ctx, conn, opt.Tables)
	if err != nil {
		return err
	}
	return checkpoint.OthersSince(ctx, conn, opt.Slot, oids, names)
}

// copyCheckpoint copies the checkpoint of the slot from which the tables were published before. It
// gives that slot's name; empty: there is none.
func copyCheckpoint(ctx context.Context, conn *pgx.Conn, opt Options, info *slot.Info, existing []string) (from string, err error) {
	oids, names, err := slot.Identify(ctx, conn, opt.Tables)
	if err != nil {
		return "", err
	}
	return checkpoint.CopyCheckpoint(ctx, conn, opt.Slot, info.SystemID, oids, names, existing)
}
