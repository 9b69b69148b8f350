// Package initcmd implements "walpost init", including --copy, and "walpost config validate --connect". Package setup
// creates the objects; this package runs the checks before and prints the warnings after.
package initcmd
