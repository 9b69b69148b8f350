package status

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/observe/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// AskInstance asks the running instance on this machine. It is nil when none
// answers, or one that relays another slot.
func AskInstance(ctx context.Context, listen, slot string) *admin.Status {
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
	defer func() { _ = response.Body.Close() }()
	var s admin.Status
	if response.StatusCode != http.StatusOK || json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(&s) != nil ||
		s.Slot.Name != slot {
		return nil
	}
	return &s
}

// Relays says whether an instance speaks of the slot that PostgreSQL shows here.
func Relays(s *admin.Status, info *slot.Info) bool {
	if id := text(s.Slot.SystemID); id != "" && info.SystemID != "" && id != info.SystemID {
		return false
	}
	if !s.Slot.Streaming || !info.Active || info.HolderApplication == "" {
		return true
	}
	name := s.Slot.Name + "/" + s.Instance
	return strings.HasPrefix("walpost/"+name, info.HolderApplication) || strings.HasPrefix(slot.Printer+name, info.HolderApplication) // the server cuts long names off
}

// FetchLive is AskInstance as facts. It is also nil for an instance that relays a slot of that name on another server.
func FetchLive(ctx context.Context, listen string, info *slot.Info) *health.Instance {
	if s := AskInstance(ctx, listen, info.Name); s != nil && Relays(s, info) {
		return LiveFrom(s)
	}
	return nil
}

// LiveFrom converts an instance's status, which may be nil.
func LiveFrom(s *admin.Status) *health.Instance {
	if s == nil {
		return nil
	}
	live := &health.Instance{
		Instance: s.Instance, State: s.State, Since: s.Since, Reason: s.Reason, Detail: s.Detail, Hint: s.Hint,
		LagSeconds: s.LagSeconds, InFlight: int64(s.InFlight.Events), Partitions: s.InFlight.Partitions,
		Published: s.Published.Events, PublishedSec: s.Published.PerSecond, Protection: s.Protection,
		At: s.At, Streaming: s.Slot.Streaming, Publication: text(s.Publication), Cluster: text(s.KafkaCluster),
	}
	if s.LastKafkaContact != nil {
		live.KafkaContact = *s.LastKafkaContact
	}
	if p := s.Poison; p != nil {
		live.Poison = &health.PoisonEvent{
			EventID: p.EventID, Table: p.Table, CommitLSN: p.CommitLSN, Topic: health.OrUnknown(text(p.Topic)), Reason: p.Reason, Since: p.Since,
		}
	}
	for _, g := range s.Gaps {
		live.UnwrittenGap = live.UnwrittenGap || g.ID == 0
	}
	for _, h := range s.Holds {
		live.Holds = append(live.Holds, health.Hold{
			Topic: text(h.Topic), Reason: h.Reason, Detail: text(h.Detail), Hint: text(h.Hint), Transient: h.Class == sink.Passing.String(), Since: h.Since,
		})
	}
	add := func(code string, t *admin.Trouble) {
		if t != nil {
			live.Troubles = append(live.Troubles, health.Trouble{Code: code, Detail: text(t.Detail), Hint: text(t.Hint)})
		}
	}
	add("cleanup_failed", s.Cleanup)
	add("clock_wrong", s.Clock)
	add("headers_absent", s.Headers)
	add("certificate", s.Certificate)
	return live
}

// fromInstance fills in what the instance last knew, for when PostgreSQL does not answer.
func (g *Gatherer) fromInstance(f *health.Facts, last *admin.Status) {
	f.At, f.KafkaOnly.Events = last.At, last.KafkaOnly
	if m := last.Maintenance; m != nil {
		f.Maintenance = &checkpoint.Maintenance{Since: m.Since, Until: m.Until, Reason: m.Reason, By: m.By}
	}
	for _, told := range last.Gaps {
		f.Gaps = append(f.Gaps, gapFrom(told))
	}
	OfSource(g.Config, f.Gaps)
	for i := range f.Gaps {
		f.Gaps[i].Polled = f.Polls
	}
	if !f.Polls {
		f.Slot = infoFrom(&last.Slot.Slot)
	} else if c := last.Cursor; c != nil {
		f.Cursor = &checkpoint.Cursor{Outbox: c.Table, Held: c.Held, LeaseUntil: c.LeaseUntil, Windows: c.Windows}
		if c.Held {
			f.Cursor.Owner = last.Instance
		}
	}
}

// infoFrom is the slot as the instance saw it last.
func infoFrom(s *admin.Slot) *slot.Info {
	is := func(b *bool) bool { return b != nil && *b }
	i := &slot.Info{
		Name: s.Name, Exists: is(s.Exists), Active: is(s.Active), ActivePID: s.ActivePID, HolderApplication: text(s.HolderApplication), HolderAddress: text(s.HolderAddress),
		WALStatus: text(s.WALStatus), InvalidationCause: text(s.InvalidationCause), RestartLSN: position(s.RestartLSN), ConfirmedFlushLSN: position(s.ConfirmedLSN),
		LagBytes: s.LagBytes, RetainedBytes: s.RetainedBytes, SafeWALBytes: s.SafeWALBytes, LimitBytes: s.LimitBytes, SystemID: text(s.SystemID),
	}
	if at := position(s.CurrentLSN); at != nil {
		i.CurrentLSN = *at
	}
	return i
}

// gapFrom is a gap as the instance has told of it.
func gapFrom(g admin.Gap) checkpoint.Gap {
	gap := checkpoint.Gap{ID: g.ID, Reason: g.Reason, Detail: g.Detail, Tables: g.Tables, Dropped: g.Gone, NotedAt: g.Since}
	if at := position(&g.From); at != nil {
		gap.From = *at
	}
	if to := position(g.To); to != nil {
		gap.To = *to
	}
	return gap
}

func position(s *string) *pglogrepl.LSN {
	at, err := pglogrepl.ParseLSN(text(s))
	if err != nil {
		return nil
	}
	return &at
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
