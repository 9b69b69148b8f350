// Package routing records where a relay sends events, and detects a change of their topic, key or partition.
package routing
