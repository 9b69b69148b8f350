// Package debeziumcmd implements "walpost debezium explain" and "convert", and groups them with compare and takeover.
package debeziumcmd
