package quarantine

import "github.com/walpost/walpost/sink"

// isUnasked reports whether a record is a logical message that the configuration does not ask for. Any role that can
// connect can write one.
func isUnasked(r sink.Quarantined) bool { return r.Tag.Source == sink.Unasked }

// blocksGroup reports whether later records wait for a quarantined one. They do not wait for an unasked message that
// Kafka has refused, because any role could then block a prefix.
func blocksGroup(r sink.Quarantined) bool {
	return !isUnasked(r) || r.Scope != sink.Refused || r.Reason == sink.Unavailable
}

// ReserveUnasked reports whether unasked messages stay within a tenth of the quarantine if the parts of another one are
// stored, and counts those parts if so.
func (w *Writer) ReserveUnasked(size int64) bool {
	w.census.mu.Lock()
	defer w.census.mu.Unlock()
	kept := w.census.unasked()
	if kept.events >= max(1, w.opt.MaxEvents/10) || kept.bytes+size > w.opt.MaxBytes/10 {
		return false
	}
	w.census.addedUnasked.bytes += size
	return true
}
