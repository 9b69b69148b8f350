// Package responsecheck checks each response of a Kafka broker before the client
// library reads it.
//
// The library trusts the lengths in a response. It allocates as much as they announce,
// in a goroutine of its own, where a panic or a lack of memory ends the process. So a
// connection from Wrap reads a whole response first, and goes through it by the
// library's own response types. The library then gets only responses that are as long
// as they announce, and that take a known amount of memory.
//
// What it promises:
//
//   - A wrong response is an *Error that names the broker. The library does not get it.
//   - Memory is allocated only for bytes that have arrived.
//   - Every response of a real broker passes unchanged.
//
// It does not look into records: package codec reads those, and the library must not. So an answer to
// Fetch of more than 2 MiB passes as it comes, and is in memory only once.
//
// It knows how the library decodes, version by version. TestEveryVersion compares the two.
package responsecheck
