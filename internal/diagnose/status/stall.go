package status

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf16"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/diagnose"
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
	found := slices.DeleteFunc(diagnose.StateOf(s, nil).Faults(), func(f health.Finding) bool {
		if f.Origin == health.RelayOnly || f.Code == health.RoutingDiffers {
			return false
		}
		return !publishing && !f.Code.Recurs() || slices.Contains(unannounced, f.Code)
	})
	for _, f := range diagnose.OfRelay(s) {
		if publishing && diagnose.IsRecalled(f.Code) {
			found = append(found, f)
		}
	}
	return found
}

// announcement is a finding in pg_stat_activity: its entry of /status.json, and what a reader cannot derive from that.
type announcement struct {
	diagnose.StatusFinding
	Impact health.Impact `json:"impact"`
	Since  time.Time     `json:"since,omitzero"`
	Cause  string        `json:"cause,omitempty"`
}

// stallQuery returns the statement that announces findings, with their JSON in a comment. It leaves out the fields that
// do not fit, texts before codes.
func stallQuery(prefix string, found []health.Finding) string {
	name := prefix + url.QueryEscape(found[0].Code.String())
	for _, f := range found[1:] {
		more := "," + url.QueryEscape(f.Code.String())
		if len(name)+len(more) > longestName {
			break
		}
		name += more
	}
	statement := "set application_name = '" + name + "' -- "
	var list []announcement
	fits := func() bool { return len(statement)+len(asComment(list)) <= longestQuery }
	for _, f := range found {
		entry := diagnose.StatusFinding{Code: f.Code, Alert: f.Alert(), Subject: f.Subject}
		if list = append(list, announcement{StatusFinding: entry, Impact: f.Impact}); !fits() {
			list = list[:len(list)-1]
			break
		}
	}
	for i, f := range found[:len(list)] {
		a := &list[i]
		try := func(change func()) {
			before := *a
			if change(); !fits() {
				*a = before
			}
		}
		try(func() { a.Since = f.Since.UTC().Truncate(time.Second) })
		if f.Cause != f.Code.Kind().Cause {
			try(func() { a.Cause = f.Cause })
		}
		try(func() { a.Detail = words.NilIfEmpty(f.Text) })
		try(func() { a.Hint = words.NilIfEmpty(f.Hint.String()) })
		try(func() { a.Hint, a.HintSteps = nil, f.Hint.Export() })
	}
	return statement + asComment(list)
}

// asComment returns the masked JSON of a list in printable ASCII, so that no text can end the comment, and every
// database encoding accepts it. Fields that are null are left out.
func asComment(list []announcement) string {
	data, _ := json.Marshal(list) // strings and numbers cannot fail
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune(nullFields.Replace(string(logging.MaskJSON(data))))) {
		if unit > '~' {
			fmt.Fprintf(&b, `\u%04x`, unit)
		} else {
			b.WriteByte(byte(unit))
		}
	}
	return b.String()
}

var nullFields = strings.NewReplacer(`,"detail":null`, "", `,"hint":null`, "")

// stallSQL accepts only a session of the role with which that relay is connected.
const stallSQL = `
select substr(s.application_name, length($1::text) + 1), coalesce(s.query, '') from pg_stat_activity s
 where starts_with(s.application_name, $1)
   and s.usesysid = (select r.usesysid from pg_stat_activity r where split_part(r.application_name, '@', 1) = $2
                      order by r.pid in (select active_pid from pg_replication_slots where active) desc limit 1)
 limit 1`

// readStall gives what an instance announces, or nil. It looks twice, because an announcement outlives its
// cause by a moment.
func readStall(ctx context.Context, conn *pgx.Conn, f *diagnose.Facts, instance string) []health.Finding {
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
func readOthers(ctx context.Context, conn *pgx.Conn, f *diagnose.Facts) (found []health.Finding) {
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
	var list []announcement
	if _, comment, _ := strings.Cut(query, " -- "); json.Unmarshal([]byte(comment), &list) != nil || len(list) == 0 {
		list = nil
		for name := range strings.SplitSeq(codes, ",") {
			code := health.ParseCode(name)
			list = append(list, announcement{StatusFinding: diagnose.StatusFinding{Code: code}, Impact: code.Kind().Impact})
		}
	}
	for _, a := range list {
		a.Detail = cmp.Or(a.Detail, new("instance "+instance+" reports "+a.Code.String()))
		if a.Hint == nil && a.HintSteps == nil {
			a.HintSteps = problem.Do("run %q beside instance %s, or read its log", walpost.Status, instance).Export()
		}
		f := a.Finding()
		f.Cause, f.Since = cmp.Or(a.Cause, f.Cause), a.Since
		f.SetImpact(a.Impact)
		found = append(found, f)
	}
	return found
}

// RefusesRouting reports whether a relay of a free slot announces that topics.on_change keeps it from publishing.
func RefusesRouting(ctx context.Context, conn *pgx.Conn, name string, relay slot.User) bool {
	found := readStall(ctx, conn, &diagnose.Facts{Name: name}, diagnose.InstanceID(relay.Application))
	return slices.ContainsFunc(found, func(f health.Finding) bool { return f.Code == health.RoutingDiffers })
}
