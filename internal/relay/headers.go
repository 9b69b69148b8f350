package relay

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
)

const headersHint = "if a column was renamed, list both names in the table's headers, as in {column: [new, old], name: HEADER}. " +
	"Then restart the relay, which also ends this warning"

// headers knows of each table which headers its events had earlier and lack now. The events flow on, because
// the configuration does not list these headers.
type headers struct {
	mu     sync.Mutex
	wanted map[string][]string // by table
	absent map[string][]string
}

// note takes the newest plan of a table, and warns when other headers are absent than before.
func (h *headers) note(log *zap.Logger, table string, plan route.Plan) {
	given := route.Headers(plan)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.wanted == nil {
		h.wanted, h.absent = map[string][]string{}, map[string][]string{}
	}
	h.wanted[table] = slices.Compact(slices.Sorted(slices.Values(slices.Concat(h.wanted[table], given))))
	absent := slices.DeleteFunc(slices.Clone(h.wanted[table]), func(name string) bool { return slices.Contains(given, name) })
	if len(absent) > 0 && !slices.Equal(absent, h.absent[table]) {
		log.Warn("publishing events without some headers: their columns are missing from the table", zap.String("table", table), zap.Strings("headers", absent), zap.String("hint", headersHint))
	}
	h.absent[table] = absent
}

// err names the absent headers; nil: there are none.
func (h *headers) err() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	var texts []string
	for _, table := range slices.Sorted(maps.Keys(h.absent)) {
		if absent := h.absent[table]; len(absent) > 0 {
			texts = append(texts, fmt.Sprintf("events of table %s are published without the headers %s: their rows have no such columns", table, strings.Join(absent, ", ")))
		}
	}
	if len(texts) == 0 {
		return nil
	}
	return &pg.Error{Text: strings.Join(texts, "; "), Fix: problem.Plain(headersHint)}
}
