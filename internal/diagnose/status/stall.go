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
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/observe/diagnosis"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/slot"
)

// Only a relay knows that a topic is missing or that its cleanup fails, and it answers only on its own machine. So
// while it has such findings it keeps one more PostgreSQL session, which pg_stat_activity shows everywhere:
// application_name has the instance and the codes, and the last query has the texts. That writes no WAL, needs no
// privilege, and disappears with the process.

const (
	stallPrefix = "walpost-stalled/"
	// stallAfter keeps a fault that passes at once from costing a connection.
	stallAfter = 2 * time.Second
	// stallTick is how soon the announcement follows the relay's state.
	stallTick = 250 * time.Millisecond
	// longestQuery fits the default track_activity_query_size.
	longestQuery = 1000
	// longestName is the limit of an application_name.
	longestName = 63
)

// unannounced are reasons that the reader sees itself, that are part of every start, or that a new session would meet too.
var unannounced = []health.Code{health.Publication, health.Recovering, health.KafkaConnecting, health.PostgresUnreachable, health.PostgresSilent}

// StallJob returns the job that announces the relay's findings in pg_stat_activity, once one has lasted for stallAfter.
// open lends the relay's open connections, for when no login succeeds. One that is closed may return net.ErrClosed.
func (g *Gatherer) StallJob(snapshot func() health.Snapshot, flags problem.Flags, open []pg.Lender) job.Job {
	return g.announceJob("announce stalls", flags, open, func() (string, []health.Finding) {
		s := snapshot()
		return stallPrefix + url.QueryEscape(s.Instance) + "/", findingsToAnnounce(&s)
	})
}

// announceJob returns a job that announces the findings of current, under an application_name with its prefix.
func (g *Gatherer) announceJob(name string, flags problem.Flags, open []pg.Lender, current func() (prefix string, found []health.Finding)) job.Job {
	a := &announcer{own: &job.Conn{Dial: g.connect}, open: open}
	run := func(ctx context.Context, turn *job.Turn) ([]health.Finding, error) {
		prefix, found := current()
		if !slices.ContainsFunc(found, func(f health.Finding) bool { return a.active || time.Since(f.Since) >= stallAfter }) {
			a.withdraw(ctx)
			return nil, nil
		}
		for i := range found {
			found[i] = found[i].WithFlags(flags)
		}
		eventsWait := slices.ContainsFunc(found, func(f health.Finding) bool { return f.Impact >= health.Delays })
		err := a.show(ctx, stallQuery(prefix, found), eventsWait)
		switch {
		case err == nil:
			turn.Next = stallTick
		case len(found) == 1 && found[0].Code == health.OtherSender: // this note must not cause job_failed, which has an alert
			turn.Next, err = loginInterval, nil
		}
		return nil, err
	}
	return job.Job{Name: name, When: job.Always, Every: stallAfter, Timeout: health.Silence, Optional: true, Conn: a.own, Run: run}
}

// findingsToAnnounce returns the findings that a reader on another machine cannot detect, beginning with a stall.
func findingsToAnnounce(s *health.Snapshot) []health.Finding {
	publishing := s.SlotStreaming || s.InitialRows != nil
	found := slices.DeleteFunc(diagnosis.InstanceOf(s).Findings(), func(f health.Finding) bool {
		if f.Origin == health.RelayOnly || f.Code == health.RoutingDiffers {
			return false
		}
		return !publishing && !f.Code.Recurs() || slices.Contains(unannounced, f.Code)
	})
	for _, f := range diagnosis.OfRelay(s) {
		if publishing && diagnosis.IsRecalled(f.Code) {
			found = append(found, f)
		}
	}
	return found
}

// stallQuery returns the statement that announces findings. It leaves out the fields that do not fit, texts before
// codes. Percent-encoding keeps them from being SQL.
func stallQuery(prefix string, found []health.Finding) string {
	name := prefix + url.QueryEscape(found[0].Code.String())
	for _, f := range found[1:] {
		more := "," + url.QueryEscape(f.Code.String())
		if len(name)+len(more) > longestName {
			break
		}
		name += more
	}
	sql := "set application_name = '" + name + "' -- "
	add := func(key string, i int, value string) {
		if more := fieldName(key, i) + "=" + url.QueryEscape(logging.Scrub(value)) + "&"; value != "" && len(sql)+len(more) <= longestQuery {
			sql += more
		}
	}
	for i, f := range found {
		add("code", i, f.Code.String())
		add("impact", i, strconv.Itoa(int(f.Impact)))
		add("subject", i, f.Subject)
	}
	for i, f := range found {
		if !f.Since.IsZero() {
			add("since", i, strconv.FormatInt(f.Since.Unix(), 10))
		}
		if f.Cause != f.Code.Kind().Cause {
			add("cause", i, f.Cause)
		}
		add("text", i, f.Text)
		add("hint", i, f.Hint.String())
		add("layout", i, string(f.Hint.Layout()))
	}
	return sql
}

// fieldName returns the name of a field of the finding at index i. The first finding's fields have no number.
func fieldName(key string, i int) string {
	if i == 0 {
		return key
	}
	return key + strconv.Itoa(i)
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
func readStall(ctx context.Context, conn *pgx.Conn, f *diagnosis.Facts, instance string) []health.Finding {
	var codes, query string
	read := func() bool {
		return conn.QueryRow(ctx, stallSQL, stallPrefix+instance+"/", "walpost/"+f.Name+"/"+instance).Scan(&codes, &query) == nil
	}
	if !read() || retry.Wait(ctx, 2*stallTick) != nil || !read() {
		return nil
	}
	return parseStall(f.InstanceName(instance), codes, query)
}

// readOthers returns the announcements of the instances that are neither active nor local.
func readOthers(ctx context.Context, conn *pgx.Conn, f *diagnosis.Facts) (found []health.Finding) {
	for _, r := range f.Replicas() {
		if r.Local || r.ID == f.ActiveInstance() {
			continue
		}
		for _, x := range readStall(ctx, conn, f, r.ID) {
			if !strings.Contains(x.Text, r.ID) {
				x.Text = "instance " + r.Name() + ": " + x.Text
			}
			if x.Impact == health.Attention { // several instances can have the same fault
				x.Subject += r.ID
			}
			found = append(found, x)
		}
	}
	return found
}

// parseStall decodes an announcement. Another role sees no query, and gets only the codes in the application_name.
func parseStall(instance, codes, query string) (found []health.Finding) {
	_, encoded, _ := strings.Cut(query, " -- ")
	fields, _ := url.ParseQuery(encoded)
	for i, code := range strings.Split(codes, ",") {
		fields.Set(fieldName("code", i), code)
	}
	for i := 0; fields.Has(fieldName("code", i)); i++ {
		get := func(key string) string { return fields.Get(fieldName(key, i)) }
		code := health.ParseCode(get("code"))
		impact := code.Kind().Impact
		if n, err := strconv.Atoi(get("impact")); err == nil {
			impact = health.Impact(n)
		}
		var since time.Time
		if n, err := strconv.ParseInt(get("since"), 10, 64); err == nil {
			since = time.Unix(n, 0).UTC()
		}
		f := diagnosis.Stall(instance, code, get("cause"), get("text"), problem.Layout(get("layout")).Restore(get("hint")), impact, since)
		f.Subject = get("subject")
		found = append(found, *f)
	}
	return found
}

// RefusesRouting reports whether a relay of a free slot announces that topics.on_change keeps it from publishing.
func RefusesRouting(ctx context.Context, conn *pgx.Conn, name string, relay slot.User) bool {
	found := readStall(ctx, conn, &diagnosis.Facts{Name: name}, diagnosis.InstanceID(relay.Application))
	return slices.ContainsFunc(found, func(f health.Finding) bool { return f.Code == health.RoutingDiffers })
}
