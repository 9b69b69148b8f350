// Package probecmd implements "walpost probe".
package probecmd
