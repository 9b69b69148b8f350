package health

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/slot"
)

// Stamp is a time in UTC.
func Stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Age is a duration in its two largest units.
func Age(d time.Duration) string {
	s := int64(max(d, 0) / time.Second)
	switch {
	case s < 60:
		return fmt.Sprintf("%ds", s)
	case s < 3600:
		return fmt.Sprintf("%dm %ds", s/60, s%60)
	case s < 86400:
		return fmt.Sprintf("%dh %dm", s/3600, s/60%60)
	}
	return fmt.Sprintf("%dd %dh", s/86400, s/3600%24)
}

// Rate is a number of events per second.
func Rate(perSecond float64) string {
	if perSecond > 0 && perSecond < 10 {
		return fmt.Sprintf("%.2g events/s", min(perSecond, 9.9))
	}
	return fmt.Sprintf("%.0f events/s", perSecond)
}

// Plural is a count with its noun.
func Plural[N int | int64 | uint64](n N, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

func deref(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// Holder names the session that has the slot.
func Holder(i *slot.Info) string {
	var b strings.Builder
	b.WriteString("PID unknown")
	if i.ActivePID != nil {
		b.Reset()
		fmt.Fprintf(&b, "PID %d", *i.ActivePID)
	}
	if i.HolderApplication != "" {
		b.WriteString(" " + i.HolderApplication)
	}
	if i.HolderAddress != "" {
		b.WriteString(" from " + i.HolderAddress)
	}
	return b.String()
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

// OrUnknown is s, unless that is empty.
func OrUnknown(s string) string {
	if s == "" {
		return "unknown"
	}
	return s
}

// Size is for people: 48 MB, 1.0 GB, in units of 1024 as PostgreSQL counts.
func Size(n *int64) string {
	if n == nil {
		return "unknown"
	}
	units := [...]string{"B", "KB", "MB", "GB", "TB", "PB", "EB"}
	v, unit := float64(*n), 0
	for ; v >= 1024 && unit < len(units)-1; unit++ {
		v /= 1024
	}
	digits := 0
	if unit > 0 && v < 10 {
		digits = 1
	}
	return strconv.FormatFloat(v, 'f', digits, 64) + " " + units[unit]
}

// WALText is one line that names everything that holds much WAL back.
func WALText(i *slot.Info, v *guard.Verdict) string {
	others := OthersText(i, v)
	if v.ByOther() {
		return others + ": " + v.String()
	}
	text := fmt.Sprintf("slot %q retains no WAL", i.Name)
	if i.RetainedBytes != nil {
		text = fmt.Sprintf("slot %q retains %s of WAL", i.Name, Size(i.RetainedBytes))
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
			text += " " + Size(&h.Bytes) + " of"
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

// FirstNames lists names on one line, and only counts those beyond the tenth.
func FirstNames(names []string) string { return firstOf(names, len(names)) }

// firstOf is FirstNames for the known names of a longer list.
func firstOf(names []string, total int) string {
	names = names[:min(len(names), 10)]
	if len(names) == total {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), total-len(names))
}
