package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/admin"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/slot"
)

// TestStatusProblemsAgree: what the instance says and what PostgreSQL says do not
// contradict each other, and nothing is said twice.
func TestStatusProblemsAgree(t *testing.T) {
	t.Parallel()
	gone := &slot.Error{Kind: slot.ErrPublication, Text: `publication "p" does not exist`, HintText: "make it"}
	reason, detail, other := "publication", gone.Text, "the broker is away"
	holding := func(detail string) *liveStatus {
		return &liveStatus{State: "holding", Reason: &reason, Detail: &detail}
	}
	for name, c := range map[string]struct {
		live  *liveStatus
		err   error
		count int
		start bool // the hint is to start an instance
	}{
		"no instance":              {nil, nil, 1, true},
		"an instance, same words":  {holding(detail), gone, 2, false},
		"an instance, other words": {holding(other), gone, 3, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := &statusView{info: &slot.Info{Name: "s", Exists: true}, publicationErr: c.err, live: c.live}
			got := s.problems()
			start := false
			for _, p := range got {
				var hinted interface{ Hint() string }
				start = start || errors.As(p, &hinted) && strings.HasPrefix(hinted.Hint(), "start ")
			}
			if len(got) != c.count || start != c.start {
				t.Errorf("%d problems, start %t; want %d, %t:\n%v", len(got), start, c.count, c.start, got)
			}
		})
	}
}

// TestStatusTellsBeforeTheRelay: what the relay has not seen, or not written down yet, is a
// problem already.
func TestStatusTellsBeforeTheRelay(t *testing.T) {
	t.Parallel()
	tables := []slot.PublishedTable{{Table: slot.Table{Schema: "public", Name: "outbox_events"}}}
	before := &slot.Published{Publication: slot.Publication{Version: "1"}, Tables: tables}
	now := &slot.Published{Publication: slot.Publication{Version: "2"}, Tables: tables}
	gap, detail := "gap", "events may be missing"
	for name, c := range map[string]struct {
		live  liveStatus
		count int
	}{
		"nothing new":                    {liveStatus{publication: now.Mark()}, 0},
		"a minute behind":                {liveStatus{streaming: true, LagSeconds: new(60.0)}, 0},
		"an hour behind, for no reason":  {liveStatus{streaming: true, LagSeconds: new(3600.0)}, 1},
		"no session yet":                 {liveStatus{}, 0},
		"the publication was altered":    {liveStatus{publication: before.Mark()}, 1},
		"a gap that is not written yet":  {liveStatus{publication: now.Mark(), Reason: &gap, Detail: &detail, unwritten: true}, 1},
		"a gap that was closed just now": {liveStatus{publication: now.Mark(), Reason: &gap, Detail: &detail}, 0},
	} {
		s := &statusView{info: &slot.Info{Name: "s", Exists: true, Active: true}, published: now, live: &c.live}
		if got := s.problems(); len(got) != c.count {
			t.Errorf("%s: %v, want %d problems", name, got, c.count)
		}
	}
}

// TestStatusNamesAnotherProgram: events that a program confirms, which is no walpost, are lost to walpost.
func TestStatusNamesAnotherProgram(t *testing.T) {
	t.Parallel()
	for holder, want := range map[string]int{"pg_recvlogical": 1, "walpost/s/abc": 0} {
		s := &statusView{info: &slot.Info{Name: "s", Exists: true, Active: true, HolderApplication: holder}, maintenance: &checkpoint.Maintenance{}}
		if got := unexplained(s.problems(), s.maintenance); len(got) != want {
			t.Errorf("%s: %v, want %d problems", holder, got, want)
		}
	}
}

// TestStatusAsksTheRightInstance: one of another server is not asked, though its slot has the same name.
func TestStatusAsksTheRightInstance(t *testing.T) {
	t.Parallel()
	ours, theirs := "7000", "7001"
	here := &slot.Info{Name: "s", SystemID: ours, Active: true, HolderApplication: "walpost/s/abc"}
	for name, c := range map[string]struct {
		s    admin.Status
		want bool
	}{
		"it has the slot":               {admin.Status{Instance: "abc", Slot: admin.OwnSlot{Slot: admin.Slot{Name: "s", SystemID: &ours}, Streaming: true}}, true},
		"it waits":                      {admin.Status{Instance: "def", Slot: admin.OwnSlot{Slot: admin.Slot{Name: "s", SystemID: &ours}}}, true},
		"it has not begun":              {admin.Status{Instance: "def", Slot: admin.OwnSlot{Slot: admin.Slot{Name: "s"}}}, true},
		"of another server":             {admin.Status{Instance: "def", Slot: admin.OwnSlot{Slot: admin.Slot{Name: "s", SystemID: &theirs}}}, false},
		"another one has the slot here": {admin.Status{Instance: "def", Slot: admin.OwnSlot{Slot: admin.Slot{Name: "s", SystemID: &ours}, Streaming: true}}, false},
	} {
		if got := relays(&c.s, here); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// TestStatusWithoutPostgres: announced work explains that PostgreSQL is away, and no gap.
func TestStatusWithoutPostgres(t *testing.T) {
	t.Parallel()
	away, work := errors.New("connection refused"), &checkpoint.Maintenance{}
	gaps := []checkpoint.Gap{gapFrom(admin.Gap{ID: 3, From: "0/100", Reason: checkpoint.SlotMoved, Detail: "the slot was moved"})}
	for _, found := range []problems{
		(&statusView{info: &slot.Info{}, unreachable: away, gaps: gaps}).problems(),
		(&cursorView{unreachable: away, gaps: gaps}).problems(),
	} {
		if left := unexplained(found, work); len(found) != 2 || len(left) != 1 || !strings.Contains(left[0].Error(), "the slot was moved") {
			t.Errorf("%v, and of them unexplained %v", found, left)
		}
	}
}

// TestStatusOfMovedKafka: a relay that publishes, and whose addresses lead to another cluster now, is told of once, with its own hint.
func TestStatusOfMovedKafka(t *testing.T) {
	t.Parallel()
	reason, detail, hint := "kafka_moved", "kafka.brokers leads elsewhere", "restart"
	s := &statusView{
		info: &slot.Info{Name: "s", Exists: true, Active: true}, elsewhere: &problem{text: "the relay publishes to another Kafka cluster"},
		live: &liveStatus{State: "streaming", streaming: true, Reason: &reason, Detail: &detail, Hint: &hint},
	}
	if found := s.problems(); len(found) != 1 || found[0].Error() != detail || cli.Hint(found[0]) != hint {
		t.Errorf("%v", found)
	}
}

// TestStatusOfWaitingInstance: the relay that publishes cannot be asked, and events wait.
func TestStatusOfWaitingInstance(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for name, c := range map[string]struct {
		live *liveStatus
		want int
	}{
		"nobody answers":         {nil, 1},
		"a waiting one answers":  {&liveStatus{State: "waiting_for_slot"}, 1},
		"the publishing answers": {&liveStatus{State: "catching_up", streaming: true}, 0},
	} {
		s := &statusView{info: &slot.Info{Name: "s", Exists: true, Active: true, HolderApplication: "walpost/s/abc"}, late: now.Add(-time.Hour), live: c.live}
		v := &cursorView{cfg: &config.Config{}, at: now, since: now.Add(-time.Hour), cursor: &checkpoint.Cursor{Held: true}, live: c.live}
		for _, found := range []problems{s.problems(), v.problems()} {
			if len(found) != c.want || len(unexplained(found, &checkpoint.Maintenance{})) != 0 {
				t.Errorf("%s: %v, want %d problems", name, found, c.want)
			}
		}
	}
}

// TestStatusNamesEachKindOfHold: the relay's reason is that of the worst hold. Others stop other topics.
func TestStatusNamesEachKindOfHold(t *testing.T) {
	t.Parallel()
	missing := admin.Hold{Class: "permanent", Reason: "UNKNOWN_TOPIC_OR_PARTITION", Detail: new("topic a is missing"), Hint: new("create it")}
	large := admin.Hold{Class: "poison", Reason: "MESSAGE_TOO_LARGE", Detail: new("too large for b"), Hint: new("raise the limit")}
	for _, poison := range []*admin.Poison{nil, {Reason: *large.Detail}} {
		s := &admin.Status{State: "holding", Reason: new("topic_missing"), Detail: missing.Detail, Hint: missing.Hint, Holds: []admin.Hold{missing, missing, large, large}, Poison: poison}
		s.Published.PerSecond = 1
		var said string
		list := liveFrom(s).problems()
		for _, p := range list {
			said += p.Error() + "; " + cli.Hint(p) + "\n"
		}
		if len(list) != 2 || !strings.Contains(said, "is missing; create it") || !strings.Contains(said, "for b; raise the limit") || strings.Contains(said, "others flow") {
			t.Error(said)
		}
	}
}

// TestNoClaimOfOtherEvents: the rate is that of the last minute, and does not say that anything flows now.
func TestNoClaimOfOtherEvents(t *testing.T) {
	l := &liveStatus{State: "holding", Reason: new("kafka_refuses"), Detail: new(`topic "t" partition 1: wrong password`), PublishedSec: 0.3}
	if got, want := l.problems().Error(), "events wait: "+*l.Detail; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
