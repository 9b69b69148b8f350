// Package routing records where a relay sends events, and detects or refuses a change of their topic, key or partition.
package routing
