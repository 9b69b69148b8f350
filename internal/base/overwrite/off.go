//go:build !overwrite

package overwrite

// On says whether Freed does anything.
const On = false

// Freed does nothing.
func Freed([]byte) {}
