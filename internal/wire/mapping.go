package wire

import (
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/slot/catalog"
)

// fits checks a table when a session starts, and logs its mapping notes once.
func (w *wiring) fits(def *catalog.Definition) error {
	cfg := w.opt.Config
	if err := w.outbox.CheckTable(def); err != nil {
		return err
	}
	if entry, ok := cfg.Postgres.Table(def.Schema, def.Name); ok && !w.outbox.Connector {
		for _, note := range tablecheck.OncePerEntry(w.noted, entry, tablecheck.Notes(cfg, def)) {
			w.opt.Log.Warn(note.Text, zap.Stringer("hint", note.Remedy()))
		}
	}
	return nil
}
