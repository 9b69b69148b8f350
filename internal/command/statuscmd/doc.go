// Package statuscmd implements "walpost status". Package diagnose/status gathers its facts.
package statuscmd
