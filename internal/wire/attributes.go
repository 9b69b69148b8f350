package wire

import (
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/tablecheck"
)

// maxInvalidAttributes bounds the warnings, because the rows choose the names.
const maxInvalidAttributes = 10

// logInvalidAttributes makes the translator warn once of each header name that CloudEvents does not allow.
func (w *wiring) logInvalidAttributes() {
	logged := make(map[string]bool)
	route.OnInvalidAttribute(w.translator, func(table, header string) {
		if len(logged) < maxInvalidAttributes && !logged[header] {
			logged[header] = true
			warning := tablecheck.AttributeWarning(table, header)
			w.opt.Log.Warn(warning.Text, zap.Stringer("hint", warning.Remedy()))
		}
	})
}
