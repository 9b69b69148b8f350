package main

import (
	"os"
	"slices"
	"strconv"
	"strings"
)

// allReaders drain a slot without publishing. The fastest of them in a round is that round's limit.
var allReaders = []string{byReceiver, byReader, byUnix, byDiscard}

// readers returns those of allReaders that can take part. A Unix socket has no TLS.
func (r *rig) readers() []string {
	return slices.DeleteFunc(slices.Clone(allReaders), func(name string) bool {
		return name == byReceiver && r.receiver == "" || name == byUnix && r.opt.tls
	})
}

// tcpSegments returns how many TCP segments the whole machine has received, or NaN if that is unknown.
func tcpSegments() float64 {
	data, _ := os.ReadFile("/proc/net/snmp")
	column := -1
	for line := range strings.Lines(string(data)) {
		if !strings.HasPrefix(line, "Tcp:") {
			continue
		}
		fields := strings.Fields(line) // first the names, then the values
		if column < 0 {
			column = slices.Index(fields, "InSegs")
		} else if n, err := strconv.ParseFloat(fields[column], 64); err == nil {
			return n
		}
	}
	return nan()
}
