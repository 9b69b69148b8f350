// Package config knows every option of walpost: its name, its flag, its
// environment variable, its default, its help and where its value ends up.
//
// One table (Options) says all of it. The flags of the commands, the
// environment, the strict YAML file, `walpost config print` and the reference
// text come from that table, so they cannot drift apart.
//
// A value comes from the first of these that has one:
//
//	flag > environment > file > connector's file > default
//
// An option has two environment variables, named after its flag and its key:
// WALPOST_SLOT and WALPOST_POSTGRES_SLOT. An empty one counts as unset. A secret
// can come from a file in each of the layers (--dsn-file, WALPOST_DSN_FILE,
// postgres.dsn_file). ${NAME} is expanded in the values of the YAML file only.
// An application's connection string is translated to libpq's syntax, so other
// packages see only that. AcceptForms and ParseTime give the commands' own flags
// the same forms of values.
//
// What is guaranteed: a Config that Load returned has no contradiction in it,
// every value knows its origin, up to 20 faults are reported in one go, and neither an
// error nor a printed value holds a secret.
//
// The package opens no connection and reads no global state apart from what
// the PostgreSQL driver does to check a connection string (PG* variables and
// the service file). Whether the servers agree with the values is not its
// business.
package config
