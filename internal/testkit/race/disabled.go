//go:build !race

// Package race tells a test whether it was built with the race detector.
package race

// Enabled is true in a build with the race detector.
const Enabled = false
