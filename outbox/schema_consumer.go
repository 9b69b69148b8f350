package outbox

import (
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// consumerTableFiles names the file in sql/ with each version's changes to the consumer's tables, if it has any.
// Migration tools have recorded the numbers, so any change to a table or a function needs a new entry.
// Every file after the first must be able to run again.
var consumerTableFiles = [...]string{
	1:  "consumer",
	2:  "consumer_2",
	3:  "",
	4:  "consumer_4",
	5:  "consumer_5",
	6:  "",
	7:  "consumer_7",
	8:  "",
	9:  "consumer_9",
	10: "consumer_10",
	11: "consumer_11",
	12: "",
	13: "consumer_13",
	14: "consumer_14",
	15: "",
	16: "consumer_16",
}

// consumerFunctionFiles hold the current functions and views, which the newest step creates or replaces.
var consumerFunctionFiles = []string{
	"consumer_superseded", "consumer_read", "consumer_handlers", "consumer_receive", "consumer_plain", "consumer_release",
	"consumer_bookmark", "consumer_single", "consumer_repair", "consumer_upkeep", "consumer_grants",
}

const (
	consumerVersion = len(consumerTableFiles) - 1

	// firstMarkedVersion is the first version whose step ends with a mark. A database keeps the marks of all
	// its versions, so that no program takes newer functions for outdated ones and replaces them.
	firstMarkedVersion = 12

	createMarkSQL = `-- This function is never called. It is created last, and so marks its version as complete.
create or replace function %s() returns void language sql as ''`

	// installedVersionSQL returns the version of the consumer's tables in schema $1 by their newest mark.
	// Tables without a mark count as version 8 if they have its columns, and otherwise as version 1.
	installedVersionSQL = `select coalesce(
  (select max(substring(proname::text from '^walpost_version_([0-9]{1,9})$')::integer)
     from pg_proc where pronamespace = to_regnamespace(quote_ident($1))),
  (select 8 from pg_attribute where attrelid = to_regclass(quote_ident($1) || '.consumer_starts') and attname = 'failing'),
  1)`
)

// versionMark returns the name of the function that marks a version, with a placeholder for its schema.
func versionMark(version int) string { return fmt.Sprint("{schema}walpost_version_", version) }

// consumerObject describes the consumer's tables and functions, of which processed is the first.
func consumerObject(processed pgx.Identifier, fill *strings.Replacer) object {
	b := object{part: Consumption, title: "consumer", table: processed, sufficient: 8}
	for version := 1; version <= consumerVersion; version++ {
		var step []string
		if consumerTableFiles[version] != "" {
			step = read(consumerTableFiles[version], fill)
		}
		if version == consumerVersion {
			for _, file := range consumerFunctionFiles {
				step = append(step, read(file, fill)...)
			}
		}
		if version >= firstMarkedVersion {
			step = append(step, fmt.Sprintf(createMarkSQL, fill.Replace(versionMark(version))))
		}
		b.steps = append(b.steps, step)
	}
	return b
}
