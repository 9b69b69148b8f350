package wire

import (
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/rows"
	"github.com/walpost/walpost/internal/tablecheck"
	"github.com/walpost/walpost/slot"
)

// fits checks a table when a session starts, and logs its mapping notes once.
func (w *wiring) fits(def *slot.Definition) error {
	cfg := w.opt.Config
	if err := rows.CheckDefinition(def, w.translation.Fits, cfg.Postgres.Publication); err != nil {
		return err
	}
	if _, noted := w.noted.LoadOrStore(def.Table, true); !noted && w.opt.Translation == nil {
		for _, note := range tablecheck.Notes(cfg, def) {
			w.opt.Log.Warn(note.Text, zap.String("hint", note.HintText))
		}
	}
	return nil
}
