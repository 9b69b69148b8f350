// Package cleanup runs package retention for a configuration: periodically beside a relay, and once for the
// cleanup command.
package cleanup
