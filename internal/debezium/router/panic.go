package router

import (
	"runtime"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/record/event"
)

// rejectPanic turns a panic into an error of this row. Else it would come again at every start, and no
// event would be published any more. Call it with defer.
func (r *Router) rejectPanic(err *error, reject func(text, hint string) *event.Reject) {
	fault := recover()
	if fault == nil {
		return
	}
	text := "walpost has a bug that this row shows"
	if e, ok := fault.(runtime.Error); ok { // it has no values of the row
		text += ": " + e.Error()
	}
	e := reject(text, "report it with the stack trace that is in the log")
	r.log.Error("a record cannot be made, because of a bug in walpost", zap.Error(e), zap.Stack("stack"))
	*err = e
}
