// Package cleanupcmd implements "walpost cleanup", which deletes published outbox rows, and "walpost hold", which
// exempts rows from it. Package retention decides which rows may be deleted.
package cleanupcmd
