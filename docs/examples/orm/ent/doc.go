// Package ent is the client that ent generates.
package ent

//go:generate go run ./generate
