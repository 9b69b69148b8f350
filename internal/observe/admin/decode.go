package admin

import (
	"strings"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
)

// Relays says whether an instance speaks of the slot that PostgreSQL shows here.
func (s *Status) Relays(info *slot.Info) bool {
	if id := orEmpty(s.Slot.SystemID); id != "" && info.SystemID != "" && id != info.SystemID {
		return false
	}
	if !s.Slot.Streaming || !info.Active || info.HolderApplication == "" {
		return true
	}
	name := s.Slot.Name + "/" + s.Instance
	return strings.HasPrefix("walpost/"+name, info.HolderApplication) || strings.HasPrefix(slot.Printer+name, info.HolderApplication) // the server cuts long names off
}

// Info is the slot as the instance saw it last.
func (s *Slot) Info() *slot.Info {
	is := func(b *bool) bool { return b != nil && *b }
	i := &slot.Info{
		Name: s.Name, Exists: is(s.Exists), Active: is(s.Active), ActivePID: s.ActivePID, HolderApplication: orEmpty(s.HolderApplication), HolderAddress: orEmpty(s.HolderAddress),
		WALStatus: orEmpty(s.WALStatus), InvalidationCause: orEmpty(s.InvalidationCause), RestartLSN: parseLSN(s.RestartLSN), ConfirmedFlushLSN: parseLSN(s.ConfirmedLSN),
		LagBytes: s.LagBytes, RetainedBytes: s.RetainedBytes, SafeWALBytes: s.SafeWALBytes, LimitBytes: s.LimitBytes, SystemID: orEmpty(s.SystemID),
	}
	if at := parseLSN(s.CurrentLSN); at != nil {
		i.CurrentLSN = *at
	}
	return i
}

// Recorded is the gap with the fields that the status carries.
func (g Gap) Recorded() checkpoint.Gap {
	gap := checkpoint.Gap{ID: g.ID, Reason: g.Reason, Detail: g.Detail, Tables: g.Tables, Dropped: g.Gone, NotedAt: g.Since}
	if at := parseLSN(&g.From); at != nil {
		gap.From = *at
	}
	if to := parseLSN(g.To); to != nil {
		gap.To = *to
	}
	return gap
}

func parseLSN(s *string) *pglogrepl.LSN {
	at, err := pglogrepl.ParseLSN(orEmpty(s))
	if err != nil {
		return nil
	}
	return &at
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
