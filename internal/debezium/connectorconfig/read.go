package connectorconfig

import (
	"errors"
	"fmt"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

// Options of Read. A file, Properties, or both are needed.
type Options struct {
	// Config is the path of the connector's file. ConfigData, if not nil, is its
	// content; the path then only names it.
	Config     string
	ConfigData []byte
	// Worker is the Connect worker's file, which is optional.
	Worker     string
	WorkerData []byte
	// Properties are keys of a connector that are added to those of the file and
	// replace them. Without a file they are those that Convert keeps: connection,
	// slot, publication and brokers are then configured elsewhere.
	Properties     map[string]string
	PropertiesName string // where they stand; debezium.properties

	// Version of Debezium that is to be reproduced; empty: DefaultVersion, or an older one
	// for a connector that DefaultVersion does not run.
	Version          string
	ApicurioVersion  int    // debezium.apicurio_version, or 0
	NoContextHeaders bool   // leave the __debezium.context.* headers out
	TraceColumn      string // records.trace_column
	// ReproduceDebugText lets StringConverter write structs and bytes as Java
	// prints them. Debezium does that, but it is hardly ever what the user wants.
	ReproduceDebugText bool
	// Lenient leaves references that cannot be resolved here as they are, for
	// those who only want to look.
	Lenient bool
	// HasDSN says that postgres.dsn replaces the connector's connection, whose keys may then be missing.
	HasDSN bool

	ReadFile func(path string) ([]byte, error)
	Environ  []string // as os.Environ gives it
}

// reading is the state of one Read.
type reading struct {
	opt      Options
	env      map[string]string
	resolver *resolver
	version  version
	guessed  verdict // on a version that the file tells
	server   bool
	partial  bool // only what Convert keeps
	template bool // of Terraform or make, which write ${ in place of $${

	connector *settings
	worker    *settings
	alias     string // of the router in transforms
	tables    []group
	suggested int // how many keys were looked for a near one

	// verdicts are those that were found for more than one key at once.
	verdicts map[*setting]verdict

	spec   *Spec
	report *Report
}

// Read reads a connector's configuration. The error is an *Error, or Errors with
// all that was found; the Report is there as soon as the files could be read,
// and says of every key what walpost does with it.
func Read(opt Options) (*Spec, *Report, error) {
	v, err := parseVersion(opt.Version)
	if err != nil {
		return nil, nil, err
	}
	if n := opt.ApicurioVersion; n != 0 && n != 2 && n != 3 {
		return nil, nil, &Error{Text: fmt.Sprintf("debezium.apicurio_version: version %d is not supported", n), Fix: problem.Plain("use 2 or 3")}
	}
	if opt.PropertiesName == "" {
		opt.PropertiesName = "debezium.properties"
	}
	if opt.ReadFile == nil {
		opt.ReadFile = func(string) ([]byte, error) { return nil, errNoFiles }
	}
	r := &reading{
		opt: opt, version: v, env: map[string]string{},
		connector: newSettings(), worker: newSettings(), verdicts: map[*setting]verdict{},
		spec:   &Spec{ApicurioVersion: opt.ApicurioVersion, ReproduceDebugText: opt.ReproduceDebugText, noContextHeaders: opt.NoContextHeaders},
		report: &Report{VersionAssumed: opt.Version == "", file: opt.Config},
	}
	if opt.Config == "" && opt.ConfigData == nil {
		r.report.file = opt.PropertiesName
	}
	for _, item := range opt.Environ {
		if name, value, ok := strings.Cut(item, "="); ok {
			r.env[name] = value
		}
	}
	if err := r.load(); err != nil {
		return nil, nil, err
	}
	r.spec.Version, r.report.Version = r.version.written(), r.version.String()
	r.spec.Router.TraceColumn, r.report.tracing = opt.TraceColumn, opt.TraceColumn != ""
	r.decide()
	if errs := r.report.refusals(); len(errs) > 0 {
		return nil, r.report, errs
	}
	return r.spec, r.report, nil
}

var errNoFiles = errors.New("files cannot be read here")

// set says whether a key of the connector has a value.
func (r *reading) set(key string) bool { return r.connector.byKey[key] != nil }

// value gives a key's value, or otherwise where the key is not set.
func (r *reading) value(key, otherwise string) string {
	if v, ok := r.connector.get(key); ok {
		return v
	}
	return otherwise
}

// is compares a key's value without regard to case.
func (r *reading) is(key, otherwise, want string) bool {
	return strings.EqualFold(r.value(key, otherwise), want)
}
