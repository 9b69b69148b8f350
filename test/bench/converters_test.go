package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestReportOfConnectorFiles(t *testing.T) {
	t.Parallel()
	opt, err := parse([]string{"-against", "converters,debezium"}, io.Discard)
	must.OK(t, err)
	var drains []Drain
	for _, name := range opt.drainers(allReaders) {
		d := drainOf(phaseBacklog, name, 0, 1)
		if name == byAvro || name == byExpandedAvro {
			d.CPU *= 2
		}
		drains = append(drains, d)
	}
	r := newReport(Machine{}, drains, nil, nil)
	var missed []string
	for _, f := range r.Floors {
		if f.missed() {
			missed = append(missed, f.Name)
		}
	}
	if want := []string{byAvro + ": CPU against own routing"}; !slices.Equal(missed, want) {
		t.Errorf("missed %q, want %q", missed, want)
	}
	var out strings.Builder
	must.OK(t, r.print(&out))
	if n := strings.Count(out.String(), "\nbacklog 1,000 "); n != len(allReaders)+1+2*len(formats) {
		t.Errorf("%d lines of drains:\n%s", n, &out)
	}
}
