// Package checkcmd implements "walpost check". Package diagnose/check gathers its facts.
package checkcmd
