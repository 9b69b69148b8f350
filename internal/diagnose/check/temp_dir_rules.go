package check

import (
	"github.com/walpost/walpost/internal/relay/health"
)

// JudgeTempDir reports the error of creating a temporary file, if there is one. A polling relay needs no such files.
func JudgeTempDir(err error, polls bool) Report {
	w := &checkWriter{part: health.Relay}
	const fix = "set TMPDIR to a writable directory; in a container, mount a volume at /tmp"
	switch item := w.item("temp_dir", ""); {
	case err == nil:
	case polls:
		item.add(health.Warn, "verify needs temporary files to compare many events: "+err.Error(), fix)
	default:
		item.add(health.Fail, "after a kill, the relay needs temporary files to compare its events with Kafka: "+err.Error(), fix)
	}
	return w.Report
}
