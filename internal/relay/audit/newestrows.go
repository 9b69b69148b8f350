package audit

import (
	"slices"
	"strconv"
	"sync"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot/tablescan"
)

// NewestRows are what the newest event of each table says. Once everything is published that was
// committed before it, a checkpoint keeps it, as a stored.LastRow: a table that is rewritten, or
// comes from a dump, has other transaction ids, and the same rows.
type NewestRows struct {
	mu   sync.Mutex
	list []newestRow // by the number of the table
}

type newestRow struct {
	relation *decoder.Relation // nil: none
	ends     []int             // of the values
	values   []byte            // the beginning of each
}

// Saw is called for each event.
func (n *NewestRows) Saw(c *decoder.Change, table uint32) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for int(table) >= len(n.list) {
		n.list = append(n.list, newestRow{})
	}
	row := &n.list[table]
	row.relation, row.ends, row.values = c.Relation, row.ends[:0], row.values[:0]
	for i := range c.New {
		if v := &c.New[i]; v.Kind == decoder.Text {
			row.values = append(row.values, v.Data[:min(len(v.Data), tablescan.ValueDigestBytes)]...)
			row.ends = append(row.ends, len(row.values))
		} else {
			row.ends = append(row.ends, -1)
		}
	}
}

func (n *NewestRows) copies() []newestRow {
	n.mu.Lock()
	defer n.mu.Unlock()
	list := slices.Clone(n.list)
	for i := range list {
		list[i].ends, list[i].values = slices.Clone(list[i].ends), slices.Clone(list[i].values)
	}
	return list
}

// numbered gives them; column names the one that has the numbers of a table, empty: there is none.
func (n *NewestRows) numbered(tables []string, column func(table string) string) map[string]stored.LastRow {
	rows := make(map[string]stored.LastRow)
	for i, row := range n.copies() { // column may query the server, and the pump takes the mutex for each event
		if row.relation == nil || i >= len(tables) {
			continue
		}
		last := stored.LastRow{Column: column(tables[i]), Says: make(map[string]string)}
		found, begin := false, 0
		for at, end := range row.ends {
			name := row.relation.Columns[at].Name
			if end < 0 {
				last.Says[name] = tablescan.ValueDigest(nil)
				continue
			}
			value := row.values[begin:end:end]
			begin = end
			last.Says[name] = tablescan.ValueDigest(value)
			if name == last.Column {
				number, err := strconv.ParseInt(string(value), 10, 64)
				last.Number, found = number, err == nil
			}
		}
		if _, known := rows[tables[i]]; found && !known {
			rows[tables[i]] = last
		}
	}
	if len(rows) == 0 {
		return nil
	}
	return rows
}
