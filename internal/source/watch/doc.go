// Package watch has the small jobs beside a relay that belong to no other package, one in each file.
package watch
