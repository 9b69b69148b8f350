// Package requirecmd implements "walpost require-event". Package outbox generates its SQL, which also validates the tables.
package requirecmd
