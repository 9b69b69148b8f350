// Package zone finds timestamp columns without a time zone that hold local time. Only a relay knows the commit times,
// so its Detector compares them, and stores each Mismatch in the operator log for commands and later relays.
package zone
