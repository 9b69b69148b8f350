package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tool"
)

// options are the flags.
type options struct {
	golden, published, regenerate, importFrom, out, names, binary, home, debezium string
	keep, unlike                                                                  string
	swap, explain, verbose, shrink                                                bool
	seed                                                                          int64
	configs, rows, lanes, pg                                                      int
	log                                                                           func(format string, args ...any)
}

const usage = `Usage: go run ./test/compat -golden DIR | -configs DIR | -seed N | -swap | -regenerate DIR | -import DIR [flags]

Compares walpost with Debezium on real servers; go doc ./test/compat says how.
Exit code 1: a difference was found; 2: wrong usage; 3: it could not be tried.

`

func (o *options) parse(args []string, out io.Writer) error {
	flags := flag.NewFlagSet("compat", flag.ContinueOnError)
	flags.SetOutput(out)
	flags.Usage = func() {
		fmt.Fprint(out, usage)
		flags.PrintDefaults()
	}
	flags.StringVar(&o.golden, "golden", "", "run the corpora of this `folder` through walpost")
	flags.StringVar(&o.published, "configs", "", "explain the published configurations of this `folder`, run those that are accepted through both on tables that fit them, and count")
	flags.BoolVar(&o.explain, "explain", false, "with -configs: explain them only")
	flags.StringVar(&o.regenerate, "regenerate", "", "run the corpora of this `folder` through Debezium and write what came of them")
	flags.StringVar(&o.importFrom, "import", "", "write the corpora of this `folder` in our own form")
	flags.StringVar(&o.out, "out", "test/compat/testdata", "`folder` that -regenerate and -import write to")
	flags.StringVar(&o.unlike, "unlike", "", "with -import: only the corpora whose results differ from those in this `folder`")
	flags.BoolVar(&o.swap, "swap", false, "Debezium under load, then walpost on its slot, then Debezium again")
	flags.Int64Var(&o.seed, "seed", 0, "run random configurations of this `seed` through both, live")
	flags.StringVar(&o.keep, "keep", "", "with -seed: write Debezium's results to this `folder`, for -golden")
	flags.BoolVar(&o.shrink, "shrink", true, "with -seed: reduce a configuration that differs, and print it")
	flags.IntVar(&o.configs, "random", 20, "`number` of random configurations")
	flags.IntVar(&o.rows, "rows", 0, "`number` of rows for each, or of each phase of -swap; 0 means 200, or 10000")
	flags.StringVar(&o.names, "run", "", "only these corpora, or these numbers of random configurations: `names` separated by commas")
	flags.IntVar(&o.lanes, "lanes", 2, "`number` of Kafka clusters, and so of corpora at a time")
	flags.IntVar(&o.pg, "pg", 0, "PostgreSQL's major `version`; 0 takes an installed one")
	flags.StringVar(&o.binary, "walpost", "", "walpost's binary; empty builds it")
	flags.StringVar(&o.debezium, "debezium", "", "Debezium's `version`, such as 3.7.1.Final; empty is that of the corpora")
	flags.StringVar(&o.home, "debezium-home", "", "`folder` of jars of Connect and Debezium; empty lets Maven resolve them")
	flags.BoolVar(&o.verbose, "v", false, "print both sides of the first difference, and what servers are started")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	if o.rows == 0 {
		if o.rows = 200; o.swap {
			o.rows = 10_000
		}
	}
	modes := 0
	for _, set := range []bool{o.golden != "", o.published != "", o.regenerate != "", o.importFrom != "", o.swap, o.seed != 0} {
		if set {
			modes++
		}
	}
	if modes != 1 {
		return errors.New("want exactly one of -golden, -configs, -seed, -swap, -regenerate and -import; -help explains them")
	}
	if o.lanes < 1 || o.configs < 1 || o.rows < 1 {
		return errors.New("-lanes, -random and -rows have to be more than zero")
	}
	return nil
}

func (o *options) selected() []string {
	if o.names == "" {
		return nil
	}
	return strings.Split(o.names, ",")
}

func main() {
	var o options
	tool.Main("compat", o.parse, func(ctx context.Context) (bool, error) {
		o.log = tool.Log(o.verbose)
		failed, err := o.do(ctx)
		return failed > 0, err
	})
}

func (o *options) do(ctx context.Context) (failed int, err error) {
	if o.importFrom != "" {
		all, err := loadAll(o.importFrom, o.selected())
		if err == nil && o.unlike != "" {
			all, err = withOtherResults(all, o.unlike)
		}
		if err != nil {
			return 0, err
		}
		return 0, importAll(all, o.out)
	}
	if o.published != "" && o.explain {
		all, err := explainPublished(o.published)
		if err != nil {
			return 0, err
		}
		return 0, writePublished(os.Stdout, all)
	}
	dir, err := os.MkdirTemp("", "walpost-compat-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	if o.binary == "" && o.regenerate == "" {
		if o.binary, err = testkit.BuildIn(ctx, dir, "cmd/walpost"); err != nil {
			return 0, err
		}
	}
	switch {
	case o.golden != "":
		return o.runGolden(ctx)
	case o.regenerate != "":
		return 0, o.runRegenerate(ctx, dir)
	case o.published != "":
		return o.runPublished(ctx, dir, os.Stdout)
	case o.swap:
		return o.runSwap(ctx, dir)
	default:
		return o.runDifferential(ctx, dir, os.Stdout)
	}
}

func (o *options) runGolden(ctx context.Context) (failed int, err error) {
	all, err := loadAll(o.golden, o.selected())
	if err != nil {
		return 0, err
	}
	s, err := startServers(ctx, o.pg, min(o.lanes, len(all)), o.log)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	return compareAll(ctx, &product{binary: o.binary, servers: s, debezium: o.debezium}, all, o.verbose, os.Stdout)
}
