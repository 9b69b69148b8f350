package status

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/slot"
)

// AskInstance asks the running instance on this machine. It is nil when none
// answers, or one that relays another slot.
func AskInstance(ctx context.Context, listen, slot string) *diagnose.Status {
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
	var s diagnose.Status
	if response.StatusCode != http.StatusOK || json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(&s) != nil ||
		s.Slot.Name != slot {
		return nil
	}
	return &s
}

// FetchLive is like AskInstance, but also returns nil for an instance that relays a slot of that name on another server.
func FetchLive(ctx context.Context, listen string, info *slot.Info) *diagnose.Status {
	if s := AskInstance(ctx, listen, info.Name); s != nil && s.Relays(info) {
		return s
	}
	return nil
}

// GuardInput says how near the WAL limit is, for a command that has not asked the instance yet.
func GuardInput(ctx context.Context, conn *pgx.Conn, cfg *config.Config, info *slot.Info) guard.Input {
	stored, _ := checkpoint.Read(ctx, conn, cfg.Postgres.Slot) // it only gives the rate of growth
	return source.GuardInput(cfg, info, stored, func() *diagnose.Status { return FetchLive(ctx, cfg.Admin.Listen, info) })
}

// fromInstance fills in what the instance last knew, for when PostgreSQL does not answer.
func (g *Gatherer) fromInstance(f *diagnose.Facts, last *diagnose.Status) {
	f.At, f.KafkaOnly.Events = last.At, last.KafkaOnly
	if m := last.Maintenance; m != nil {
		f.Maintenance = &checkpoint.Maintenance{Since: m.Since, Until: m.Until, Reason: m.Reason, By: m.By}
	}
	for _, told := range last.Gaps {
		f.Gaps = append(f.Gaps, told.Recorded())
	}
	g.source().DescribeGaps(f.Gaps)
}
