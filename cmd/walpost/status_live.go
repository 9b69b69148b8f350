package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/admin"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/guard"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// liveStatus is what only the running instance knows.
type liveStatus struct {
	Instance     string      `json:"instance"`
	State        string      `json:"state"`
	Since        time.Time   `json:"since"`
	Reason       *string     `json:"reason"`
	Detail       *string     `json:"detail"`
	Hint         *string     `json:"hint"`
	LagSeconds   *float64    `json:"lag_seconds"`
	InFlight     int64       `json:"in_flight_events"`
	Partitions   int         `json:"in_flight_partitions"`
	Published    uint64      `json:"published_events"`
	PublishedSec float64     `json:"published_per_second"`
	Poison       *livePoison `json:"poison"`
	// Protection says why a restart can repeat events; null where it cannot.
	Protection admin.Protection `json:"protection"`

	troubles    []*admin.Trouble // each may be nil
	holds       []admin.Hold     // see otherHolds
	publication string           // as the instance has seen it last
	unwritten   bool             // it knows of a gap that is not in the database yet
	streaming   bool             // it has the slot
	cluster     string           // the id of its Kafka cluster
	wal         *admin.WALGuard  // nil: it has not looked yet
}

// livePoison is the event that stops progress.
type livePoison struct {
	EventID   string    `json:"event_id"`
	Table     string    `json:"table"`
	CommitLSN string    `json:"commit_lsn"`
	Topic     string    `json:"topic"`
	Reason    string    `json:"reason"`
	Since     time.Time `json:"since"`

	hint string // empty: the hint of the relay
}

// askInstance asks the running instance on this machine. It is nil when none
// answers, or one that relays another slot.
func askInstance(ctx context.Context, listen, slot string) *admin.Status {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return nil
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "localhost"
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	url := "http://" + net.JoinHostPort(host, port) + "/status.json?slot=" + slot
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil
	}
	// Straight to this machine: a proxy of the environment has no part in it.
	transport := &http.Transport{DisableKeepAlives: true, DialContext: admin.DialOwn}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil
	}
	defer response.Body.Close()
	var s admin.Status
	if response.StatusCode != http.StatusOK || json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(&s) != nil ||
		s.Slot.Name != slot {
		return nil
	}
	return &s
}

// fetchLive gives what status shows of the running instance; nil as above, and where it relays a slot of
// that name on another server.
func fetchLive(ctx context.Context, listen string, info *slot.Info) *liveStatus {
	if s := askInstance(ctx, listen, info.Name); s != nil && relays(s, info) {
		return liveFrom(s)
	}
	return nil
}

// askRelay is fetchLive for a command that may run the relay itself.
func (a *app) askRelay(ctx context.Context, cfg *config.Config, info *slot.Info) *liveStatus {
	if a.running != nil {
		status := admin.StatusFrom(a.running.Snapshot(), a.given.withFlags)
		return liveFrom(&status)
	}
	return fetchLive(ctx, cfg.Admin.Listen, info)
}

// relays says whether an instance speaks of the slot that PostgreSQL shows here.
func relays(s *admin.Status, info *slot.Info) bool {
	if id := text(s.Slot.SystemID); id != "" && info.SystemID != "" && id != info.SystemID {
		return false
	}
	if !s.Slot.Streaming || !info.Active || info.HolderApplication == "" {
		return true
	}
	name := s.Slot.Name + "/" + s.Instance
	return strings.HasPrefix("walpost/"+name, info.HolderApplication) || strings.HasPrefix(slot.Printer+name, info.HolderApplication) // the server cuts long names off
}

func liveFrom(s *admin.Status) *liveStatus {
	if s == nil {
		return nil
	}
	live := &liveStatus{
		Instance: s.Instance, State: s.State, Since: s.Since, Reason: s.Reason, Detail: s.Detail, Hint: s.Hint,
		LagSeconds: s.LagSeconds, InFlight: int64(s.InFlight.Events), Partitions: s.InFlight.Partitions,
		Published: s.Published.Events, PublishedSec: s.Published.PerSecond, Protection: s.Protection,
		troubles: []*admin.Trouble{s.Cleanup, s.Clock, s.Headers, s.Certificate}, publication: text(s.Publication), unwritten: slices.ContainsFunc(s.Gaps, func(g admin.Gap) bool { return g.ID == 0 }),
		streaming: s.Slot.Streaming, cluster: text(s.KafkaCluster), wal: s.WALGuard,
	}
	if p := s.Poison; p != nil {
		live.Poison = &livePoison{
			EventID: p.EventID, Table: p.Table, CommitLSN: p.CommitLSN, Topic: orUnknown(text(p.Topic)), Reason: p.Reason, Since: p.Since,
		}
	}
	live.otherHolds(s.Holds)
	return live
}

// completes gives a command without a budget for WAL what the instance judges by. So both find the same stage, and
// the command sees at once when there is room again.
func (l *liveStatus) completes(in guard.Input) guard.Input {
	if l == nil || l.wal == nil || in.Budget > 0 {
		return in
	}
	in.Budget, in.Rate, in.Others = l.wal.Budget, max(in.Rate, l.wal.Growth), l.wal.Growth
	for stage := guard.Notice; stage <= guard.Release; stage++ {
		if stage.String() == l.wal.Stage {
			in.Before = stage
		}
	}
	return in
}

// otherHolds keeps one hold of each reason that needs the operator, but for the one that problems names first.
func (l *liveStatus) otherHolds(holds []admin.Hold) {
	first := text(l.Detail)
	if l.Poison != nil {
		first = l.Poison.Reason
	}
	seen := map[string]bool{}
	for _, h := range holds {
		switch {
		case l.State != string(relay.Holding) || h.Class == sink.Passing.String() || seen[h.Reason]:
		case text(h.Detail) != first:
			l.holds = append(l.holds, h)
		case l.Poison != nil:
			l.Poison.hint = text(h.Hint) // the relay's hint is that of its worst hold
		}
		seen[h.Reason] = true
	}
}

// addTo adds what the instance says to what is known already, but nothing twice.
func (l *liveStatus) addTo(list problems) problems {
	if l == nil {
		return list
	}
	for _, p := range l.problems() {
		if !slices.ContainsFunc(list, func(said error) bool { return strings.Contains(p.Error(), said.Error()) }) {
			list = append(list, p)
		}
	}
	return list
}

func (l *liveStatus) problems() problems {
	var list problems
	if p := l.Poison; p != nil {
		list = append(list, &problem{
			text: fmt.Sprintf("event %s of table %s at %s cannot be published: %s", p.EventID, p.Table, p.CommitLSN, p.Reason),
			hint: cmp.Or(p.hint, text(l.Hint)),
		})
	} else if l.Reason != nil && *l.Reason == "gap" {
		if l.unwritten {
			list = append(list, &problem{text: text(l.Detail), hint: text(l.Hint)})
		}
	} else if l.Reason != nil && l.State != string(relay.WaitingForSlot) { // a standby does what it is there for
		what := "the relay does not publish: "
		switch {
		case *l.Reason == sink.Moved, *l.Reason == relay.CheckpointDenied, *l.Reason == "two_primaries" && l.streaming:
			what = ""
		case strings.HasPrefix(text(l.Detail), "topic "):
			what = "events wait: "
		}
		list = append(list, &problem{what + orUnknown(text(l.Detail)), text(l.Hint), slices.Contains(explainedReasons, *l.Reason)})
	}
	for _, h := range l.holds {
		list = append(list, &problem{text: "events wait: " + cmp.Or(text(h.Detail), h.Reason), hint: text(h.Hint)})
	}
	for _, trouble := range l.troubles {
		if trouble != nil {
			list = append(list, &problem{text: text(trouble.Detail), hint: text(trouble.Hint)})
		}
	}
	return list
}

// stillLooking says that the instance has yet to find out what Kafka has, or to note what that lacks.
func (l *liveStatus) stillLooking() bool {
	return l.unwritten || l.State == string(relay.Starting) || slices.Contains([]string{"postgres_unreachable", "recovering", "kafka_connecting", "kafka_unreachable"}, text(l.Reason))
}

func (l *liveStatus) rows(t *cli.Table) {
	state := "since " + l.Since.UTC().Format(time.RFC3339) + ", instance " + l.Instance
	if l.Reason != nil {
		state += ": " + *l.Reason
	}
	t.Row("relay", l.State, state)
	t.Row("in flight", fmt.Sprintf("%d events", l.InFlight), fmt.Sprintf("in %d partitions", l.Partitions))
	t.Row("published", fmt.Sprintf("%d events", l.Published), fmt.Sprintf("%.0f/s", l.PublishedSec))
	for _, off := range []struct {
		name string
		why  *string
	}{{"fence", l.Protection.Fence}, {"tail", l.Protection.Tail}, {"checkpoint", l.Protection.Checkpoint}} {
		if off.why == nil {
			continue
		}
		why := *off.why
		if off.why == l.Protection.Checkpoint {
			why += "; a slot that was made anew or moved is not noticed either, and a restart forgets a gap"
		}
		t.Row("at-least-once", off.name+" off", why)
	}
	if why := l.Protection.Copy; why != nil {
		t.Row("copies", "not noticed", *why)
	}
	if p := l.Poison; p != nil {
		t.Row("poison", p.EventID, fmt.Sprintf("%s at %s: %s", p.Table, p.CommitLSN, p.Reason))
	}
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
