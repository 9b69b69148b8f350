// Package surface tests that JSON paths, routes and migration files stay as they were released. Commands,
// keys and metrics have such tests in their own packages, and .ci/apidiff checks the Go API.
//
// "go test ./test/surface -update" adds new entries to the lists in testdata. It never removes one.
package surface
