package pg

import (
	"context"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5"
)

// OldPrimary is a primary of an older timeline than that of the session. It may have come back as a standby that
// cannot follow. A standby that follows can look the same for a while, because its control file is old.
type OldPrimary struct {
	Server
	Config *pgx.ConnConfig // leads there and nowhere else
}

// OldPrimaries are those that answered at the last Newer.
func (h *Hosts) OldPrimaries() []OldPrimary {
	h.oldPrimaries.mu.Lock()
	defer h.oldPrimaries.mu.Unlock()
	return h.oldPrimaries.list
}

// Primaries are those that have the highest timeline among the primaries that answer. It is for a time without a session: there are
// several, as when two standbys were promoted, or only a stale one answers.
func (h *Hosts) Primaries(ctx context.Context) (list []OldPrimary) {
	all := survey(ctx, targets(ctx, h.dsn), h.application, "", func(*Server) bool { return false })
	newest := newestPrimary(all, Server{})
	for i := range all {
		s := all[i].server
		if newest != nil && s != nil && !s.InRecovery && s.Timeline == newest.server.Timeline && s.sameCluster(newest.server.SystemID) &&
			!slices.ContainsFunc(list, func(known OldPrimary) bool { return known.same(s) }) {
			list = append(list, all[i].asOld())
		}
	}
	return list
}

// OlderPrimaries are the primaries of a DSN that have a lower timeline than the newest one.
func OlderPrimaries(ctx context.Context, cfg *pgx.ConnConfig, application string) (list []OldPrimary) {
	hosts := targets(ctx, cfg)
	if len(hosts) < 2 {
		return nil
	}
	all := survey(ctx, hosts, application, "", func(s *Server) bool { return !s.InRecovery })
	newest := newestPrimary(all, Server{})
	for i := range all {
		if s := all[i].server; newest != nil && s != nil && !s.InRecovery && s.Timeline > 0 && s.Timeline < newest.server.Timeline && s.sameCluster(newest.server.SystemID) {
			list = append(list, all[i].asOld())
		}
	}
	return list
}

func (f *found) asOld() OldPrimary {
	config := f.target.config.Copy()
	config.ValidateConnect = nil
	return OldPrimary{*f.server, config}
}

// oldPrimaries are primaries of an older timeline that answer beside the server of the session.
// Such a server does no harm while the application does not write to it. If it does, there may be
// events among these transactions.
type oldPrimaries struct {
	mu      sync.Mutex
	first   map[string]string // the snapshot at the first look, by server
	written error
	list    []OldPrimary
}

// look takes the answers of one survey.
func (o *oldPrimaries) look(ours *Server, all []found) {
	first := make(map[string]string)
	var written error
	o.mu.Lock()
	defer o.mu.Unlock()
	o.list = nil
	for i := range all {
		s := all[i].server
		if s == nil || s.Timeline == 0 || s.same(ours) || !s.sameCluster(ours.SystemID) || s.Timeline >= ours.Timeline {
			continue
		}
		o.list = append(o.list, all[i].asOld())
		name := s.Address + " " + s.Started
		snapshot, known := o.first[name]
		if !known {
			snapshot = s.Snapshot
		}
		if first[name] = snapshot; snapshot != s.Snapshot && written == nil {
			written = twoWritten(ours, s)
		}
	}
	o.first, o.written = first, written
}

func (o *oldPrimaries) found() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.written
}

// say is for what look cannot see: the session is on a standby.
func (o *oldPrimaries) say(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.written, o.list = err, nil
}
