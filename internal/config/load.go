package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/smallfile"
)

// Need says which parts a command cannot do without.
type Need uint8

// The parts.
const (
	NeedPostgres Need = 1 << iota // a server is named
	NeedSink                      // brokers are named, unless the sink needs none
)

// Sources is where Load reads from.
type Sources struct {
	Flags    *pflag.FlagSet // may be nil
	Environ  []string       // as os.Environ gives it
	ReadFile func(path string) ([]byte, error)
	Need     Need
	// Foreign reads a connector's configuration, when there is one. What it gives
	// takes the place of defaults. Its error is an Errors, or an *Error.
	Foreign func(Debezium) ([]Value, []Warning, error)
	// OnFailure, if set, receives the warnings that may explain Load's error, such as
	// a misspelt variable.
	OnFailure func(Warning)
}

// Value of an option that comes from a connector's configuration.
type Value struct {
	Name   string // of the option
	Text   string
	Origin string
}

// Origin is where a value came from.
type Origin struct {
	// Text is for people: flag --slot, env WALPOST_SLOT, walpost.yaml:12, default.
	Text string
	// place begins an error about the value.
	place string
	layer layer
}

// layer is a kind of source. A higher one overrides a lower one.
type layer int

const (
	layerDefault layer = iota
	layerConnector
	layerFile
	layerEnv
	layerFlag
)

const fromDefault = "default"

// Load reads and checks everything. The error is of type Errors.
func Load(src Sources) (*Config, error) {
	l := newLoader(src)
	options := Options()
	l.readFile(options)
	l.warnUnusedEnv(options) // before references to variables are expanded
	l.readConnector(options)
	for i := range options {
		if read := isForeign(&options[i]) || options[i].Name == dsnKey && l.cfg.Debezium.HasDSN; !read {
			l.option(&options[i])
		}
	}
	l.keepFileEntries(options)
	// A value that could not be read is not checked further: that would only
	// repeat the fault in other words.
	l.check(options)
	if len(l.errs) > 0 {
		if src.OnFailure != nil {
			for _, w := range l.notes {
				src.OnFailure(w)
			}
		}
		return nil, l.errs.Capped()
	}
	return l.cfg, nil
}

type loader struct {
	src  Sources
	env  map[string]string
	file *file
	cfg  *Config
	errs Errors
	// needless is set when the file's structure has a fault: a value that seems
	// to be missing may be there, under a misspelt key.
	needless bool
	// bad are the names of options whose value could not be read.
	bad map[string]bool
	// foreign are the values of a connector's configuration.
	foreign map[string]Value
	// notes are the warnings about how the sources were read.
	notes []Warning
}

func newLoader(src Sources) *loader {
	return &loader{src: src, env: environment(src.Environ), bad: map[string]bool{}, cfg: &Config{origins: map[string]Origin{}, reread: map[string]func() string{}}}
}

// note warns that a source may not say what its author meant.
func (l *loader) note(text, hint string) {
	if len(l.notes) < maxErrors && !slices.ContainsFunc(l.notes, func(w Warning) bool { return w.Text == text }) {
		l.notes = append(l.notes, Warning{Text: text, Fix: problem.Plain(hint)})
		l.warn(text, hint)
	}
}

// isForeign says that an option tells where another configuration is, or how it is read.
func isForeign(o *Option) bool { return o.Group == groupDebezium || o.Name == traceColumnKey }

// readConnector reads the options that locate a connector's configuration, and then that configuration.
func (l *loader) readConnector(options []Option) {
	for i := range options {
		if isForeign(&options[i]) {
			l.option(&options[i])
		}
	}
	if l.cfg.Debezium.Enabled() {
		l.option(&options[slices.IndexFunc(options, func(o Option) bool { return o.Name == dsnKey })])
		l.cfg.Debezium.HasDSN = l.cfg.origins[dsnKey].Text != fromDefault
	}
	l.readForeign()
}

func (l *loader) readForeign() {
	d := &l.cfg.Debezium
	if l.file != nil {
		if set, ok := l.file.values["debezium.properties"]; ok {
			d.PropertiesOrigin = fmt.Sprintf("%s:%d", l.file.path, set.line)
		}
	}
	switch {
	case !d.Enabled():
		if d.Worker != "" {
			l.failAt("debezium.worker", "set, but no connector is configured", "pass the connector's file with --debezium")
		}
		return
	case d.Config != "" && len(d.Properties) > 0:
		l.failAt("debezium.config", "debezium.properties is set too", "keep one of them")
		return
	case l.src.Foreign == nil:
		return
	}
	d.TraceColumn = l.cfg.Records.TraceColumn
	values, warnings, err := l.src.Foreign(*d)
	l.cfg.Warnings = append(l.cfg.Warnings, warnings...)
	if err != nil {
		l.needless = true // what seems to be missing may stand in that file
		if list, ok := errors.AsType[Errors](err); ok {
			l.errs = append(l.errs, list...)
		} else if bad, ok := errors.AsType[*Error](err); ok {
			l.errs = append(l.errs, bad)
		} else {
			l.fail(err.Error(), "")
		}
		return
	}
	l.foreign = make(map[string]Value, len(values))
	for _, v := range values {
		l.foreign[v.Name] = v
	}
}

func (l *loader) fromForeign(o *Option, at any) bool {
	v, ok := l.foreign[o.Name]
	if ok {
		l.cfg.origins[o.Name] = Origin{Text: v.Origin, place: v.Origin, layer: layerConnector}
		l.parse(o, at, v.Text)
	}
	return ok
}

func (l *loader) fail(what, hint string) {
	l.errs = append(l.errs, newError(what, hint))
}

func (l *loader) needs(n Need) bool { return l.src.Need&n != 0 && !l.needless }

// failAt reports a fault of the option's value, where the value came from.
func (l *loader) failAt(name, what, hint string) {
	l.fail(l.place(name)+": "+what, hint)
	l.bad[name] = true
}

func (l *loader) place(name string) string {
	if place := l.cfg.origins[name].place; place != "" {
		return place
	}
	return name
}

// readFile finds the configuration file and reads its structure.
func (l *loader) readFile(options []Option) {
	path, origin := l.env[FileEnv], FileEnv
	if texts, ok := l.flag(FileFlag); ok {
		path, origin = texts[0], "--"+FileFlag
	}
	path = bare(path)
	given := path != ""
	if !given {
		path = DefaultFile
	}
	data, err := l.src.ReadFile(path)
	if !given {
		switch other, otherErr := l.src.ReadFile(OtherDefaultFile); {
		case errors.Is(err, fs.ErrNotExist):
			path, data, err = OtherDefaultFile, other, otherErr
		case otherErr == nil:
			l.note(OtherDefaultFile+" is not read, because "+DefaultFile+" exists too", "keep one of them")
		}
	}
	switch {
	case err == nil:
		l.cfg.File = path
		l.file = parseFile(path, data, options)
		l.errs = append(l.errs, l.file.errs...)
		l.needless = len(l.file.errs) > 0
		l.file.errs = nil
	case given:
		l.needless = true // what seems to be missing may stand in that file
		l.fail(origin+": "+fileFault(err), "give the path of a readable file")
	case !errors.Is(err, fs.ErrNotExist):
		l.needless = true
		l.fail(fileFault(err), "make the file readable, or name another one with --"+FileFlag)
	}
}

// fileFault says what is wrong with a file, naming it.
func fileFault(err error) string {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return pathErr.Error()
	}
	return err.Error()
}

func (l *loader) flag(name string) ([]string, bool) {
	if l.src.Flags == nil {
		return nil, false
	}
	f := l.src.Flags.Lookup(name)
	if f == nil || !f.Changed {
		return nil, false
	}
	v, ok := f.Value.(*flagValue)
	if !ok || len(v.texts) == 0 {
		return nil, false
	}
	return v.texts, true
}

// option takes the value from the first layer that has one.
func (l *loader) option(o *Option) {
	at := o.at(l.cfg)
	l.checkEnvNames(o)
	layers := []func(*Option, any) bool{l.fromFlag, l.fromEnv, l.fromFile, l.fromForeign}
	for _, from := range layers {
		if from(o, at) {
			return
		}
	}
	l.cfg.origins[o.Name] = Origin{Text: fromDefault}
	if o.Default == "" {
		return
	}
	if bad := parseText(at, o.Default); bad != nil {
		l.failAt(o.Name, bad.Text, bad.Hint()) // a test sees to it that this cannot be
	}
}

func (l *loader) fromFlag(o *Option, at any) bool {
	texts, direct := l.flag(o.Flag)
	paths, byFile := []string(nil), false
	if o.Secret {
		paths, byFile = l.flag(o.fileFlag())
	}
	switch {
	case direct && byFile:
		l.both(o, "--"+o.Flag, "--"+o.fileFlag())
	case byFile:
		l.secret(o, at, bare(paths[0]), "flag --"+o.fileFlag(), "--"+o.fileFlag(), layerFlag)
	case direct:
		l.cfg.origins[o.Name] = Origin{Text: "flag --" + o.Flag, place: "--" + o.Flag, layer: layerFlag}
		values := make([]string, len(texts))
		for i, text := range texts {
			values[i] = l.meant(o, text, "--"+o.Flag)
		}
		l.parse(o, at, strings.Join(values, ","))
	}
	return direct || byFile
}

func (l *loader) fromFile(o *Option, at any) bool {
	if l.file == nil {
		return false
	}
	set, direct := l.file.values[o.Name]
	if o.Secret {
		if byFile, ok := l.file.values[o.fileName()]; ok {
			where := fmt.Sprintf("%s:%d", l.file.path, byFile.line)
			var path string
			l.expand(o, o.fileName(), byFile.node)
			switch {
			case direct:
				l.both(o, fmt.Sprintf("%s:%d: %s", l.file.path, set.line, o.Name), fmt.Sprintf("%s on line %d", o.fileName(), byFile.line))
			case l.file.text(o.fileName(), byFile.node, &path):
				l.secret(o, at, path, where, where+": "+o.fileName(), layerFile)
			}
			l.takeFileErrors(o)
			return true
		}
	}
	if !direct {
		return false
	}
	where := fmt.Sprintf("%s:%d", l.file.path, set.line)
	l.cfg.origins[o.Name] = Origin{Text: where, place: where + ": " + o.Name, layer: layerFile}
	l.expand(o, o.Name, set.node)
	if n := set.node; (len(o.Enum) > 0 || o.Name == "admin.listen") && n.Kind == yaml.ScalarNode && n.ShortTag() != "!!null" {
		n.Tag = "!!str" // quotes would not make 8642 or false valid, and the option's own check names the valid values
	}
	l.file.value(o.Name, at, set.node)
	l.takeFileErrors(o)
	return true
}

func (l *loader) takeFileErrors(o *Option) {
	if len(l.file.errs) > 0 {
		l.errs = append(l.errs, l.file.errs...)
		l.file.errs = nil
		l.bad[o.Name] = true
	}
}

func (l *loader) parse(o *Option, at any, text string) {
	if isFlow(o.Kind(), text) {
		if errs := parseFlow(l.place(o.Name), o.Name, at, text); len(errs) > 0 {
			l.errs = append(l.errs, errs...)
			l.bad[o.Name] = true
		}
		return
	}
	if o.repeats() && len(splitList(text)) == 0 {
		l.failAt(o.Name, "the list is empty", "list at least one value")
		return
	}
	if bad := parseText(at, text); bad != nil {
		l.failAt(o.Name, bad.Text, bad.Hint())
	}
}

func (l *loader) both(o *Option, one, other string) {
	l.fail(one+" and "+other+" are both set", "keep one of them")
	l.bad[o.Name] = true
}

// secret reads a value from a file.
func (l *loader) secret(o *Option, at any, path, origin, place string, from layer) {
	l.cfg.origins[o.Name] = Origin{Text: "file " + path + " (" + origin + ")", place: place, layer: from}
	read := func() (string, error) {
		data, err := l.src.ReadFile(path)
		if !o.literal() {
			return bare(string(data)), err
		}
		return clean(string(data)), err
	}
	text, err := read()
	if err != nil {
		text := "there is no such file" // its name may be the secret
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EISDIR) || errors.Is(err, smallfile.ErrTooLarge) || errors.Is(err, smallfile.ErrEncoding) {
			text = fileFault(err)
		}
		l.failAt(o.Name, text, "give the path of a readable file, not the secret itself")
		return
	}
	l.cfg.reread[o.Name] = func() string {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			return "" // a second read of a pipe or a terminal would wait for input
		}
		text, _ := read()
		return text
	}
	if text == "" {
		l.failAt(o.Name, path+" is empty", "write the value into the file")
		return
	}
	if bad := parseText(at, l.meant(o, text, place)); bad != nil {
		l.failAt(o.Name, "the file's content is not valid", bad.Hint())
	}
}
