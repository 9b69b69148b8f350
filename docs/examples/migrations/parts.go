// Package migrations applies the files of outbox.FS with goose and with golang-migrate.
package migrations

import "github.com/walpost/walpost/outbox"

// versionTables gives each part its own version table. Omit a part that your service does not need.
var versionTables = map[outbox.Part]string{
	outbox.Writing:     "walpost_writing_version",
	outbox.Consumption: "walpost_consumption_version",
}
