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
	"github.com/walpost/walpost/slot/catalog"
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
	conn, id, err := identified(ctx, other, application)
	if err != nil {
		return 0, false, err
	}
	_ = conn.Close(context.WithoutCancel(ctx))
	from, err = TimelineEnd(ctx, ours, application, id.Timeline)
	return from, err == nil && id.XLogPos > from, err
}

// TimelineEnd says up to where a server has the WAL of a timeline; zero: it does not come from that one.
func TimelineEnd(ctx context.Context, config *pgx.ConnConfig, application string, timeline int32) (pglogrepl.LSN, error) {
	conn, id, err := identified(ctx, config, application)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	end, _, err := timelineEnd(ctx, conn, id, timeline)
	return end, err
}

// identified makes a replication connection, and asks where the server is.
func identified(ctx context.Context, config *pgx.ConnConfig, application string) (conn *pgconn.PgConn, id pglogrepl.IdentifySystemResult, err error) {
	if conn, err = pg.ConnectReplication(ctx, pg.ReplicationConfig(config, application)); err != nil {
		return nil, id, err
	}
	if id, err = pglogrepl.IdentifySystem(ctx, conn); err != nil {
		_ = conn.Close(context.WithoutCancel(ctx))
		return nil, id, catalog.Describe("read the server's timeline", err)
	}
	return conn, id, nil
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
		return 0, false, catalog.Describe("read the timeline's history", err)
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
