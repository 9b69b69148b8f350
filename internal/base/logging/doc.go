// Package logging builds the logger of the commands.
//
// Lines go to one writer, stderr in practice, as JSON with fixed keys (ts,
// level, msg, …) or in columns for a terminal. Every line passes Scrub, because
// servers and drivers put connection strings and credentials into the texts of
// their errors. Our own code must not log secrets all the same.
// Commands, the admin listener, metrics and stored texts use the same scrubber, through Mask and MaskJSON.
//
// Payloads are never logged, and keys only at debug: that is up to the callers.
package logging
