package status

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/source"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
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

// FetchLive is AskInstance as facts. It is also nil for an instance that relays a slot of that name on another server.
func FetchLive(ctx context.Context, listen string, info *slot.Info) *health.Instance {
	return LiveFrom(askRelayOf(ctx, listen, info))
}

func askRelayOf(ctx context.Context, listen string, info *slot.Info) *admin.Status {
	if s := AskInstance(ctx, listen, info.Name); s != nil && s.Relays(info) {
		return s
	}
	return nil
}

// GuardInput says how near the WAL limit is, for a command that has not asked the instance yet.
func GuardInput(ctx context.Context, conn *pgx.Conn, cfg *config.Config, info *slot.Info) guard.Input {
	stored, err := checkpoint.Read(ctx, conn, cfg.Postgres.Slot)
	if err != nil {
		stored = nil
	}
	return source.GuardInput(cfg, info, stored, func() *admin.Status { return askRelayOf(ctx, cfg.Admin.Listen, info) })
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
		InFlightBytes: s.InFlight.Bytes, LimitBytes: s.InFlight.LimitBytes, BufferLimited: s.InFlight.BufferLimited,
		RoundTrip: time.Duration(s.InFlight.RoundTrip * float64(time.Second)), LastAck: s.Since, SnapshotRows: s.SnapshotRows,
	}
	if s.Published.LastAck != nil {
		live.LastAck = *s.Published.LastAck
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
	add("other_partitioner", s.Partitioner)
	add(health.RoutingDiffers, s.Routing)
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
		f.Gaps = append(f.Gaps, told.Recorded())
	}
	g.source().DescribeGaps(f.Gaps)
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
