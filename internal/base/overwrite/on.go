//go:build overwrite

package overwrite

// On says whether Freed does anything.
const On = true

// Value is what memory is overwritten with: no length, no letter, no digit.
const Value = 0xdb

// Freed overwrites b, whose owner does not use it any more.
func Freed(b []byte) {
	for i := range b {
		b[i] = Value
	}
}
