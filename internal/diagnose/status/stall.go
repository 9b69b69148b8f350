package status

import (
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
)

// Only the active relay knows that a topic is missing or an event is refused, and it answers only on its own
// machine. So while it is stalled it keeps one more PostgreSQL session, which pg_stat_activity shows
// everywhere: application_name has the instance and the code, and the last query has the texts. That writes no
// WAL, needs no privilege, and disappears with the process. A standby whose routing differs does the same, and so
// does a relay during its initial snapshot.

const (
	stallPrefix = "walpost-stalled/"
	// stallAfter keeps a fault that passes at once from costing a connection.
	stallAfter = 2 * time.Second
	// stallTick is how soon the announcement follows the relay's state.
	stallTick = 250 * time.Millisecond
	// longestQuery fits the default track_activity_query_size.
	longestQuery = 1000
)

// unannounced are reasons that the reader sees itself, that are part of every start, or that a new session would meet too.
var unannounced = []health.Code{health.Publication, health.Recovering, health.KafkaConnecting, health.PostgresUnreachable, health.PostgresSilent}

// StallJob returns the job that announces the relay's stall in pg_stat_activity, once it has lasted for stallAfter.
func (g *Gatherer) StallJob(snapshot func() relay.Snapshot, completeHint func(string) string) job.Job {
	db := &job.Conn{Dial: g.connect}
	var announced string // the connection's last query; empty: there is no connection
	var announcedAt time.Time
	run := func(ctx context.Context, turn *job.Turn) ([]health.Finding, error) {
		s := snapshot()
		f := stallOf(&s)
		if f == nil || announced == "" && time.Since(f.Since) < stallAfter {
			announced = ""
			db.Close(ctx)
			return nil, nil
		}
		f.Hint = completeHint(f.Hint)
		conn, err := db.Open(ctx)
		if sql := stallQuery(s.Instance, f); err == nil && (sql != announced || time.Since(announcedAt) > pg.PingInterval) { // a ping would replace the texts
			_, err = conn.PgConn().Exec(ctx, sql).ReadAll()
			announced, announcedAt = sql, time.Now()
		}
		if err != nil {
			announced = ""
			db.Close(ctx)
			return nil, err
		}
		turn.Next = stallTick
		return nil, nil
	}
	return job.Job{Name: "announce stalls", When: job.Always, Every: stallAfter, Timeout: health.Silence, Optional: true, Conn: db, Run: run}
}

// stallOf returns the finding that an instance should announce, or nil.
func stallOf(s *relay.Snapshot) *health.Finding {
	for _, f := range s.Findings {
		if f.Code == health.RoutingDiffers {
			return &f
		}
	}
	live := s.Facts()
	f := live.Unready()
	if f != nil && f.Code == health.RoutingDiffers {
		return f
	}
	publishing := s.SlotStreaming || s.InitialRows != nil
	if f == nil || !publishing && !f.Code.Recurs() || f.Impact < health.Delays || slices.Contains(unannounced, f.Code) {
		return live.Snapshotting()
	}
	return f
}

// stallQuery leaves out the texts that do not fit. Percent-encoding keeps them from being SQL.
func stallQuery(instance string, f *health.Finding) string {
	sql := "set application_name = '" + stallPrefix + url.QueryEscape(instance) + "/" + url.QueryEscape(f.Code.String()) + "' -- impact=" + strconv.Itoa(int(f.Impact))
	if !f.Since.IsZero() {
		sql += "&since=" + strconv.FormatInt(f.Since.Unix(), 10)
	}
	for _, field := range [][2]string{{"cause", f.Cause}, {"text", f.Text}, {"hint", f.Hint}} {
		if more := "&" + field[0] + "=" + url.QueryEscape(logging.Scrub(field[1])); len(sql)+len(more) <= longestQuery {
			sql += more
		}
	}
	return sql
}

// stallSQL accepts only a session of the role with which that relay is connected.
const stallSQL = `
select substr(s.application_name, length($1::text) + 1), coalesce(s.query, '') from pg_stat_activity s
 where starts_with(s.application_name, $1)
   and s.usesysid = (select r.usesysid from pg_stat_activity r where split_part(r.application_name, '@', 1) = $2
                      order by r.pid in (select active_pid from pg_replication_slots where active) desc limit 1)
 limit 1`

// readStall gives what an instance announces, or nil. It looks twice, because an announcement outlives its
// cause by a moment.
func readStall(ctx context.Context, conn *pgx.Conn, slot, instance string) *health.Finding {
	var code, query string
	read := func() bool {
		return conn.QueryRow(ctx, stallSQL, stallPrefix+instance+"/", "walpost/"+slot+"/"+instance).Scan(&code, &query) == nil
	}
	if !read() || retry.Wait(ctx, 2*stallTick) != nil || !read() {
		return nil
	}
	return parseStall(instance, code, query)
}

// readOthers returns the announcements of the instances that are neither active nor local.
func readOthers(ctx context.Context, conn *pgx.Conn, f *health.Facts) (found []health.Finding) {
	seen := map[string]bool{f.ActiveInstance(): true}
	if f.Relay != nil {
		seen[f.Relay.Instance] = true
	}
	for _, user := range f.Instances {
		if id := health.InstanceID(user.Application); !seen[id] {
			seen[id] = true
			if announced := readStall(ctx, conn, f.Name, id); announced != nil {
				found = append(found, *announced)
			}
		}
	}
	return found
}

func parseStall(instance, code, query string) *health.Finding {
	_, encoded, _ := strings.Cut(query, " -- ")
	fields, _ := url.ParseQuery(encoded) // another role sees no query
	impact := health.Stops
	if n, err := strconv.Atoi(fields.Get("impact")); err == nil {
		impact = health.Impact(n)
	}
	var since time.Time
	if n, err := strconv.ParseInt(fields.Get("since"), 10, 64); err == nil {
		since = time.Unix(n, 0).UTC()
	}
	return health.Stall(instance, health.ParseCode(code), fields.Get("cause"), fields.Get("text"), fields.Get("hint"), impact, since)
}
