// Package shares decides which of polling's shares an instance publishes, and runs a relay for each.
package shares
