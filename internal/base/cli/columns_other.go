//go:build !unix

package cli

// Columns returns 0: the width of a terminal is unknown on this platform.
func Columns(any) int { return 0 }
