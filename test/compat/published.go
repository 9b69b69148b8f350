package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
)

// The files of a folder of published configurations that are no configuration of
// a connector. Those in ./published come from public sources and have numbers for names;
// their origins are not recorded.
const (
	publishedIndex  = "index.tsv"         // file, and what Debezium does with it
	publishedWorker = "worker.properties" // of the Connect worker that all of them share
)

// published is a connector's configuration that was found in use.
type published struct {
	file     string
	debezium string // what Debezium does with it: it "runs", maybe only in some version, or not
}

// runs says that some version of Debezium publishes events with it, to Kafka.
func (p *published) runs() bool {
	return strings.HasPrefix(p.debezium, "runs") && !strings.Contains(p.debezium, "another system")
}

// readPublished reads the index of a folder.
func readPublished(dir string) ([]published, error) {
	content, err := os.ReadFile(filepath.Join(dir, publishedIndex))
	if err != nil {
		return nil, err
	}
	var all []published
	for i, line := range strings.Split(strings.TrimSpace(string(content)), "\n") {
		columns := strings.Split(line, "\t")
		if i == 0 {
			continue
		}
		if len(columns) < 2 {
			return nil, fmt.Errorf("%s:%d: want a file and what Debezium does with it", publishedIndex, i+1)
		}
		all = append(all, published{columns[0], columns[1]})
	}
	return all, nil
}

// explained is what walpost says of a configuration.
type explained struct {
	published
	spec     *connectorconfig.Spec
	report   *connectorconfig.Report
	refusals []string // what it does not run with; none: it runs
	live     *verdict // nil unless both have run it
}

// explain asks the code by which `walpost debezium explain` decides.
func (p *published) explain(dir string) (*explained, error) {
	e := &explained{published: *p}
	var err error
	e.spec, e.report, err = connectorconfig.Read(connectorconfig.Options{
		Config: filepath.Join(dir, p.file), Worker: filepath.Join(dir, publishedWorker), Lenient: true, ReadFile: os.ReadFile,
	})
	var one *connectorconfig.Error
	var many connectorconfig.Errors
	switch {
	case err == nil:
		return e, nil
	case errors.As(err, &many):
	case errors.As(err, &one):
		many = connectorconfig.Errors{one}
	default:
		return nil, err
	}
	for _, fault := range many {
		if problem.Hint(fault) == "" {
			return nil, fmt.Errorf("%s: %s: no hint", p.file, fault.Text)
		}
		e.refusals = append(e.refusals, strings.TrimPrefix(fault.Text, dir+string(filepath.Separator)))
	}
	return e, nil
}

// explainPublished explains all configurations of a folder.
func explainPublished(dir string) ([]*explained, error) {
	list, err := readPublished(dir)
	if err != nil {
		return nil, err
	}
	all := make([]*explained, len(list))
	for i := range list {
		if all[i], err = list[i].explain(dir); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// count is how many configurations of a kind there are, how many walpost runs, and
// the results of those that were run live.
type count struct {
	all, accepted int
	live          tally
}

func (c *count) add(e *explained) {
	c.all++
	if len(e.refusals) == 0 {
		c.accepted++
	}
	if e.live != nil {
		c.live.add(*e.live)
	}
}

func (c *count) liveCells() string {
	return fmt.Sprintf("%d\t%d\t%d\t%d", c.live.total(), c.live.identical, c.live.varying, c.live.different)
}

// kindsOf counts by what Debezium does with them.
func kindsOf(all []*explained) map[string]*count {
	kinds := map[string]*count{}
	for _, e := range all {
		if kinds[e.debezium] == nil {
			kinds[e.debezium] = &count{}
		}
		kinds[e.debezium].add(e)
	}
	return kinds
}

// accepted counts those that Debezium runs.
func accepted(all []*explained) (c count) {
	for _, e := range all {
		if e.runs() {
			c.add(e)
		}
	}
	return c
}

// writePublished prints what is refused, and the table.
func writePublished(out io.Writer, all []*explained) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, e := range all {
		if len(e.refusals) > 0 {
			fmt.Fprintf(table, "refused\t%s\tDebezium %s\t%s\n", e.file, e.debezium, strings.Join(e.refusals, " / "))
		}
	}
	_, _ = fmt.Fprintln(table, "\nDEBEZIUM\tCONFIGURATIONS\tACCEPTED\tRUN LIVE\tIDENTICAL\tVARYING\tDIFFERENT")
	counts := kindsOf(all)
	kinds := sortedKeys(counts)
	slices.SortStableFunc(kinds, func(a, b string) int { return counts[b].all - counts[a].all })
	for _, kind := range kinds {
		c := counts[kind]
		_, _ = fmt.Fprintf(table, "%s\t%d\t%d\t%s\n", kind, c.all, c.accepted, c.liveCells())
	}
	total := accepted(all)
	_, _ = fmt.Fprintf(table, "runs with Kafka in some version\t%d\t%d (%.1f %%)\t%s\n",
		total.all, total.accepted, 100*float64(total.accepted)/float64(max(total.all, 1)), total.liveCells())
	return table.Flush()
}
