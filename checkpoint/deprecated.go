package checkpoint

// ErrSucceeded is the same error as ErrTakenOver.
//
// Deprecated: Use ErrTakenOver.
var ErrSucceeded = ErrTakenOver
