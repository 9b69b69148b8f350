package checkpoint

import (
	"slices"
	"strings"
	"time"
)

// entry is how Recent keeps it.
func (w Wanted) entry() string {
	switch {
	case w.All:
		return wantedEntry + "all"
	case !w.From.IsZero():
		return wantedEntry + w.From.UTC().Format(time.RFC3339Nano)
	}
	return ""
}

const wantedEntry = "wanted:"

// askedEntry is how Recent keeps Asked.
const askedEntry = "asked"

// onlyEntry is how Recent keeps Only.
const onlyEntry = "only"

// newTablesEntry is how Recent keeps NewTables.
const newTablesEntry = "new"

// takeEntries takes Wanted, Asked, Only and NewTables out of Recent.
func (g *Gap) takeEntries() (err error) {
	g.Recent = slices.DeleteFunc(g.Recent, func(entry string) bool {
		if entry == onlyEntry {
			g.Only = true
			return true
		}
		if entry == newTablesEntry {
			g.NewTables = true
			return true
		}
		if entry == askedEntry {
			g.Asked = true
			return true
		}
		from, is := strings.CutPrefix(entry, wantedEntry)
		if g.Wanted.All = g.Wanted.All || is && from == "all"; is && from != "all" && err == nil {
			g.Wanted.From, err = time.Parse(time.RFC3339Nano, from)
		}
		return is
	})
	return err
}

// offsetOf is how a gap keeps an offset.
type offsetOf struct {
	Partition
	Offset int64
}

func offsetsOf(offsets map[Partition]int64) (list []offsetOf) {
	for p, offset := range offsets {
		list = append(list, offsetOf{p, offset})
	}
	return list
}
