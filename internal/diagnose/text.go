package diagnose

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/slot"
)

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// Holder names the session that has the slot.
func Holder(i *slot.Info) string {
	text := "PID unknown"
	if i.ActivePID != nil {
		text = fmt.Sprintf("PID %d", *i.ActivePID)
	}
	if i.HolderApplication != "" {
		text += " " + i.HolderApplication
	}
	if i.HolderAddress != "" {
		text += " from " + i.HolderAddress
	}
	return text
}

// Pinner names a transaction that retains WAL.
func Pinner(p *slot.Pinner) string {
	age := p.Age.Round(time.Second).String()
	if p.Prepared != "" {
		return "prepared transaction " + strconv.Quote(p.Prepared) + ", " + age + " old"
	}
	if p.Application != "" {
		return fmt.Sprintf("the transaction of PID %d (%s), %s old", p.PID, p.Application, age)
	}
	return fmt.Sprintf("the transaction of PID %d, %s old", p.PID, age)
}

// WALText is one line that names everything that holds much WAL back.
func WALText(i *slot.Info, v *guard.Verdict) string {
	others := OthersText(i, v)
	if v.ByOther() {
		return others + ": " + v.String()
	}
	text := fmt.Sprintf("slot %q retains no WAL", i.Name)
	if i.RetainedBytes != nil {
		text = fmt.Sprintf("slot %q retains %s of WAL", i.Name, words.Size(i.RetainedBytes))
		if v.Limit != "" {
			text += ": " + v.String()
		}
	}
	if others != "" {
		text += "; " + others
	}
	if v.Limit == "" && !v.Lost && (i.RetainedBytes != nil || others != "") {
		text += "; no limit is set: set guard.wal_budget or max_slot_wal_keep_size"
	}
	return text
}

// OthersText names what holds WAL back beside the slot; empty: nothing holds much.
func OthersText(i *slot.Info, v *guard.Verdict) string {
	var list []string
	for _, h := range v.Others {
		text := map[guard.Fault]string{
			guard.OtherSlot: fmt.Sprintf("another slot, %q, retains", i.OtherSlot), guard.Archiver: "a failing archiver retains", guard.KeepSize: "wal_keep_size retains",
		}[h.Who]
		if h.Bytes > 0 {
			text += " " + words.Size(&h.Bytes) + " of"
		}
		list = append(list, text+" WAL")
	}
	return strings.Join(list, ", ")
}

// OlderText says why a refill that was requested has not begun.
func OlderText(p *slot.Pinner) string {
	return "the backfill is waiting for an older transaction to finish: " + Pinner(p) + "; new events resume after relay.backfill_wait, and then arrive before the missing ones; to terminate the transaction: " + p.End()
}

// UnagedText takes its place where the role does not see how old the transactions of other roles are.
func UnagedText(p *slot.Pinner) string {
	return fmt.Sprintf("The backfill starts when older transactions have finished. The oldest belongs to PID %d; pg_read_all_stats would show its age. "+
		"If this PID persists, wait for its transaction or terminate it: %s", p.PID, p.End())
}
