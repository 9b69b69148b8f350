// Package pg opens connections to PostgreSQL and says what went wrong with
// them: DSNs, session settings, quoting, SQLSTATE questions.
//
// It guarantees that no error and no text it makes holds a DSN or a password,
// and that neither the syntax of SQL nor the text form of values, except money, depends on settings
// of roles, databases or the server. The same holds for which functions and
// operators a statement means (SafePath).
//
// Hosts finds the server to stream from, among all that a DSN names, and keeps the
// connections of a session on that server.
//
// The package looks at a slot only to choose the server. It keeps no pool and never
// retries: the caller decides when to try again.
package pg
