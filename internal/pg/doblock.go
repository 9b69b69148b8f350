package pg

import (
	"fmt"
	"strings"
)

// DoBlock returns a DO statement, with a dollar quote that no name in its body can end.
func DoBlock(label, body string) string {
	for strings.Contains(body, "$"+label+"$") {
		label += "_"
	}
	return fmt.Sprintf("do $%[1]s$ %[2]s $%[1]s$", label, body)
}
