package diagnose

import (
	"strings"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/slot"
)

// Relays says whether an instance speaks of the slot that PostgreSQL shows here.
func (s *Status) Relays(info *slot.Info) bool {
	if id := words.OrEmpty(s.Slot.SystemID); id != "" && info.SystemID != "" && id != info.SystemID {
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
		Name: s.Name, Exists: is(s.Exists), Active: is(s.Active), ActivePID: s.ActivePID, HolderApplication: words.OrEmpty(s.HolderApplication), HolderAddress: words.OrEmpty(s.HolderAddress),
		WALStatus: words.OrEmpty(s.WALStatus), InvalidationCause: words.OrEmpty(s.InvalidationCause), RestartLSN: parseLSN(s.RestartLSN), ConfirmedFlushLSN: parseLSN(s.ConfirmedLSN),
		LagBytes: s.LagBytes, RetainedBytes: s.RetainedBytes, SafeWALBytes: s.SafeWALBytes, LimitBytes: s.LimitBytes, SystemID: words.OrEmpty(s.SystemID),
	}
	i.CurrentLSN, _ = pglogrepl.ParseLSN(words.OrEmpty(s.CurrentLSN)) // zero if it is null
	return i
}

// Recorded is the gap with the fields that the status carries.
func (g Gap) Recorded() checkpoint.Gap {
	gap := checkpoint.Gap{ID: g.ID, Reason: g.Reason, Detail: g.Detail, Tables: g.Tables, Dropped: g.Gone, NotedAt: g.Since}
	gap.From, _ = pglogrepl.ParseLSN(g.From)
	gap.To, _ = pglogrepl.ParseLSN(words.OrEmpty(g.To)) // zero if it is null
	return gap
}

func parseLSN(s *string) *pglogrepl.LSN {
	at, err := pglogrepl.ParseLSN(words.OrEmpty(s))
	if err != nil {
		return nil
	}
	return &at
}
