// Package recovercmd implements "walpost recover", which recreates a lost slot and has a relay backfill the open gaps,
// or gives them up, and "walpost kafka-only", which lists the events that Kafka has and the database has lost.
package recovercmd
