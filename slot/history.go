package slot

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
)

// History says which WAL an LSN belongs to: LSNs of two system identifiers, or
// of two timelines beyond the point where they part, have nothing to do with
// each other.
type History struct {
	SystemID string
	Timeline int32
	LSN      pglogrepl.LSN
	// Server is a name that this server has until it is restarted. Empty: not known.
	Server string
}

// Diverged says whether a server has WAL that ours lacks. from is where their timelines part.
// It is zero where ours does not come from the other's timeline.
func Diverged(ctx context.Context, ours, other *pgx.ConnConfig, application string) (from pglogrepl.LSN, diverged bool, err error) {
	var conn *pgconn.PgConn
	var ids [2]pglogrepl.IdentifySystemResult
	for i, config := range []*pgx.ConnConfig{other, ours} {
		if conn, err = pg.ConnectReplication(ctx, pg.ReplicationConfig(config, application)); err != nil {
			return 0, false, err
		}
		defer conn.Close(context.WithoutCancel(ctx))
		if ids[i], err = pglogrepl.IdentifySystem(ctx, conn); err != nil {
			return 0, false, describe("ask for the timeline", err)
		}
	}
	from, _, err = timelineEnd(ctx, conn, ids[1], ids[0].Timeline)
	return from, err == nil && ids[0].Timeline < ids[1].Timeline && ids[0].XLogPos > from, err
}

// timelineEnd says up to where the server has the WAL of a timeline, and whether it has any.
func timelineEnd(ctx context.Context, conn *pgconn.PgConn, id pglogrepl.IdentifySystemResult, timeline int32) (pglogrepl.LSN, bool, error) {
	if timeline == id.Timeline {
		return id.XLogPos, true, nil
	}
	if timeline > id.Timeline {
		return 0, false, nil
	}
	file, err := pglogrepl.TimelineHistory(ctx, conn, id.Timeline)
	if err != nil {
		return 0, false, describe("read the timeline's history", err)
	}
	return switchPoint(string(file.Content), timeline)
}

// switchPoint finds where a timeline ended, in the text of a history file: a
// line per ancestor with its number, the position where the next one begins,
// and a reason.
func switchPoint(content string, timeline int32) (end pglogrepl.LSN, ok bool, err error) {
	for _, line := range strings.Split(content, "\n") {
		fields := strings.Fields(line)
		if len(fields) < 2 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		n, err := strconv.ParseInt(fields[0], 10, 32)
		if err != nil {
			return 0, false, fmt.Errorf("line %q: %w", line, err)
		}
		if int32(n) != timeline {
			continue
		}
		end, err := pglogrepl.ParseLSN(fields[1])
		return end, err == nil, err
	}
	return 0, false, nil
}
