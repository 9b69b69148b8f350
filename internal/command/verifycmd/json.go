package verifycmd

import (
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/verify"
)

type reportVerified struct {
	From        *time.Time           `json:"from"` // null: from the beginning
	To          time.Time            `json:"to"`
	Events      int64                `json:"events"`
	Fingerprint string               `json:"fingerprint,omitempty"` // of the events' ids
	Records     int64                `json:"records"`
	Deleted     int64                `json:"deleted_rows"`        // among the events
	Uncompared  int64                `json:"uncompared_records"`  // whose rows are deleted, and of another time
	NotCompared int64                `json:"values_not_compared"` // of events that are present
	Replayed    int64                `json:"replayed_records"`
	Mended      int64                `json:"mended_records"` // wrong ones, for which a replay has published a right copy
	Settled     []reportSettled      `json:"settled"`
	Counts      map[string]int64     `json:"counts"` // of findings, by kind
	Findings    []reportFinding      `json:"findings"`
	Replay      *string              `json:"replay"` // publishes what is missing or wrong, at most 1,000 events; null: nothing is, or "walpost recover" comes first
	Gaps        []diagnose.Gap       `json:"gaps"`   // open gaps: with one, nothing is proven
	GivenUp     []checkpoint.GivenUp `json:"gaps_given_up,omitempty"`
	Deleting    []string             `json:"application_deletes_from,omitempty"` // tables: with one, nothing is proven
	LeftOut     []string             `json:"tables_left_out,omitempty"`          // likewise
	HistoryEnd  *time.Time           `json:"history_ends_at,omitempty"`          // a --from that leaves out what another relay may have published
	Text        string               `json:"text"`
}

type reportSettled struct {
	What   string  `json:"what"`
	By     *string `json:"by"`
	Reason *string `json:"reason"`
	Events int64   `json:"events"`
}

type reportFinding struct {
	Kind      string     `json:"kind"`
	EventID   *string    `json:"event_id"`
	Table     *string    `json:"table"`
	Topic     *string    `json:"topic"`
	Partition *int32     `json:"partition"`
	Offset    *int64     `json:"offset"`
	Key       *string    `json:"key"`
	Time      time.Time  `json:"time"`
	Until     *time.Time `json:"until"`
	Surplus   int64      `json:"surplus"` // records more than deleted rows
	Deleted   int64      `json:"deleted_rows"`
	Why       *string    `json:"why"` // it cannot be proven: ids, shared, removed, gone, untimed
	Mend      string     `json:"mend"`
}

func verifiedJSON(a *command.App, r *verify.Report, refill bool, pending *problem.Remedy, text string) reportVerified {
	out := reportVerified{
		From: diagnose.Instant(r.From), To: r.To.UTC(), Events: r.Events, Records: r.Records, Deleted: r.Deleted, Uncompared: r.Uncompared, Replayed: r.Replayed, Mended: r.Mended,
		Settled: []reportSettled{}, Counts: make(map[string]int64), Findings: []reportFinding{}, Replay: words.NilIfEmpty(a.WithFlags(replayFound(r, refill))), Deleting: r.Deleting, Text: text,
		LeftOut: r.LeftOut.Strings(), HistoryEnd: r.HistoryEnd, NotCompared: r.ValuesNotCompared,
	}
	for _, s := range r.Settled {
		out.Settled = append(out.Settled, reportSettled{s.What, words.NilIfEmpty(s.By), words.NilIfEmpty(s.Reason), s.Events})
	}
	for k, n := range r.Counts {
		out.Counts[string(k)] = n
	}
	for i := range r.Findings {
		f := &r.Findings[i]
		one := reportFinding{
			Kind: string(f.Kind), EventID: words.NilIfEmpty(f.ID), Table: words.NilIfEmpty(f.Table), Topic: words.NilIfEmpty(f.Topic), Key: words.NilIfEmpty(f.Key), Time: f.Time.UTC(), Surplus: f.Events, Deleted: f.Deleted, Why: words.NilIfEmpty(string(f.Why)),
			Until: diagnose.Instant(f.Until), Mend: a.WithFlags(mendFinding(f, refill, pending)),
		}
		if f.Partition >= 0 {
			one.Partition = &f.Partition
		}
		if f.Offset >= 0 {
			one.Offset = &f.Offset
		}
		out.Findings = append(out.Findings, one)
	}
	return out
}
