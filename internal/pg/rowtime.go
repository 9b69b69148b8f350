package pg

import (
	"fmt"
	"strings"
	"time"
)

const atTimeZone = " at time zone "

// InZone returns SQL for the instant that a timestamp column without a time zone means in a zone.
func InZone(column, zone string) string {
	return "(" + QuoteIdent(column) + atTimeZone + QuoteLiteral(zone) + ")"
}

// NotBefore returns the condition that a row's time, given as SQL, is t or later.
func NotBefore(written string, t time.Time) string {
	return compareTime(written, ">=", t, -2*time.Hour)
}

// Before returns the condition that a row's time, given as SQL, is earlier than t.
func Before(written string, t time.Time) string { return compareTime(written, "<", t, 2*time.Hour) }

// compareTime compares a row's time with t. For a result of InZone it also bounds the bare column, so that indexes and
// partition pruning apply. slack widens that bound by more than a change to or from daylight saving time.
func compareTime(written, operator string, t time.Time, slack time.Duration) string {
	exact := written + " " + operator + " " + quoteTime(t)
	at := strings.LastIndex(written, atTimeZone)
	if at < 0 || written[0] != '(' {
		return exact
	}
	column, inZone := written[1:at], written[at:len(written)-1]
	return fmt.Sprintf("%s and %s %s (%s::timestamptz%s)", exact, column, operator, quoteTime(t.Add(slack)), inZone)
}

// quoteTime returns a timestamp literal.
func quoteTime(t time.Time) string {
	return QuoteLiteral(t.UTC().Format("2006-01-02 15:04:05.999999+00"))
}
