// Package connection turns the configuration into connection settings for PostgreSQL and Kafka, including TLS and
// token logins. It opens no connections.
package connection
