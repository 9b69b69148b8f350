// Package diagnose turns facts about PostgreSQL, the relay and Kafka into findings and reports. Its functions are pure.
// "walpost status", /readyz, the status page and "walpost check" all show these findings, so they agree.
package diagnose
