// Package wire builds a running instance from the configuration: it decides which part gets which option, and runs
// no SQL. "walpost run" and the demo share it, so that the demo shows the product.
package wire
