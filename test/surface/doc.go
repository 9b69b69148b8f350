// Package surface tests that JSON paths, routes and migration files do not change by accident. Commands,
// keys and metrics have such tests in their own packages, and .ci/apidiff checks the library's API.
//
// "go test ./test/surface -update" rewrites the lists in testdata. A removed entry needs an upgrade step in the changelog.
package surface
