// Package socket makes the reads and writes of a connection cheaper when they
// are many and small.
//
// Before a system call, package net tells Go's scheduler that the call may block.
// At a thousand events a second, the process sleeps between any two of them. So
// each call also wakes the scheduler's watchdog thread (sysmon). This thread then
// runs every 20 µs until the process is idle again. That would double the relay's
// CPU time. But these sockets are non-blocking, so their calls never block,
// and this package makes them without telling the scheduler. To wait for data, it
// uses the runtime's poller, as package net does.
//
// Data that arrives in small pieces also wakes the process for each piece.
// PostgreSQL sends begin, row and commit one by one, and Kafka's answers come in
// between. ReadTogether reduces that, and so does ReadInBulk for a long answer or a
// backlog. With LimitWindow, ReadInBulk also saves the server a TCP segment for each piece.
//
// Guarantee: a wrapped connection behaves as before: deadlines, Close, incomplete
// writes, the errors and what they wrap. But data that ReadInBulk has read ahead is
// returned before any error. On systems other than Linux, and for
// connections that have no socket of their own, Wrap returns what it was given.
package socket
