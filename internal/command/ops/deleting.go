package ops

import (
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/observe/verify"
)

// What recover and verify report about an application that deletes its outbox rows.

func DeletesRows(tables []string) string {
	return "the application deletes the rows of " + cli.SingleSpaced(strings.Join(tables, ", "))
}

func LostSlotText(tables []string) string {
	return DeletesRows(tables) + ", so a lost slot loses events: recover cannot publish deleted rows"
}

// IsUncomparable says that verify has found nothing wrong, and has proven nothing either.
func IsUncomparable(r *verify.Report, gaps []checkpoint.Gap) bool {
	return len(r.Deleting) > 0 && len(gaps) == 0 && !r.Wrong()
}
