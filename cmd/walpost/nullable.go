package main

import (
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/base/words"
)

// Conversions for report fields that can be null.

func known(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

func lsn(at *pglogrepl.LSN) *string {
	if at == nil {
		return nil
	}
	return new(at.String())
}

func limit(n *int64) string {
	if n == nil {
		return "unlimited"
	}
	return words.Size(n) + " allowed"
}

func moment(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}
