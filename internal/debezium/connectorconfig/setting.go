package connectorconfig

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/walpost/walpost/internal/base/problem"
)

// setting is a key with its value, references resolved.
type setting struct {
	written string // the key as the file has it
	key     string // as a connector has it
	raw     string // the value as the file has it
	value   string
	origin  string
	set     bool // false: Debezium's default
	worker  bool // from the worker's file
	secret  bool
	// literal says that an expression was left as it is, because it names a group of
	// a regular expression and no variable.
	literal bool
	// unresolved says why a reference was left as it is.
	unresolved error
	// aside is the verdict on what is in the file and has no effect; it has no
	// decision where the setting has one.
	aside verdict
	// overridden names what replaces the setting.
	overridden string
}

// settings are those of one layer.
type settings struct {
	order []*setting
	byKey map[string]*setting
}

func newSettings() *settings { return &settings{byKey: map[string]*setting{}} }

// add appends a setting. One with the same key before is overridden.
func (l *settings) add(s *setting) {
	l.order = append(l.order, s)
	if s.aside.decision != "" {
		return
	}
	if before := l.byKey[s.key]; before != nil {
		before.overridden = s.origin
	}
	l.byKey[s.key] = s
}

// get gives the trimmed value of a key that is set.
func (l *settings) get(key string) (string, bool) {
	s := l.byKey[key]
	if s == nil {
		return "", false
	}
	return strings.TrimSpace(s.value), true
}

// place is where a pair of a file stands.
func place(name string, p pair) string {
	if p.line == 0 {
		return name
	}
	return fmt.Sprintf("%s:%d", name, p.line)
}

// load reads the files and the environment into layers.
func (r *reading) load() error {
	own, err := r.content(r.opt.Config, r.opt.ConfigData)
	if err != nil {
		return err
	}
	pairs, extra := own.connector, mapPairs(r.opt.Properties)
	r.partial = pairs == nil && own.worker == nil
	if r.partial && len(extra) == 0 {
		return &Error{Text: "no connector configuration is specified", Fix: problem.Plain("pass the connector's configuration file")}
	}
	r.server = isServer(pairs) || isServer(extra)
	pairs = r.inForce(pairs)
	r.spec.Strimzi = slices.ContainsFunc(pairs, func(p pair) bool { return p.strimzi })
	r.template = !r.server && render(pairs)
	worker, err := r.readWorkerFile()
	if err != nil {
		return err
	}
	if len(pairs) == 0 && own.worker != nil {
		return &Error{Text: r.opt.Config + ": this file configures a worker, not a connector", Fix: problem.Plain("pass it with --worker, in addition to the connector's file")}
	}
	r.resolver = &resolver{env: r.env, readFile: r.opt.ReadFile, providers: providers}
	for _, layer := range []struct {
		file  string
		pairs []pair
	}{{r.opt.Config, own.worker}, {r.opt.Worker, worker}} {
		for _, p := range layer.pairs {
			if p.isDefault && r.worker.byKey[p.key] != nil {
				continue
			}
			if r.server {
				p.aside, p.hint = "Debezium Server has no Connect worker", ""
			}
			r.worker.add(newSetting(p, place(layer.file, p), true))
		}
	}
	r.declareProviders()

	var list []*setting
	add := func(origin func(pair) string, pairs []pair) {
		for _, p := range pairs {
			s := newSetting(p, origin(p), false)
			if r.server {
				s.key = canonical(p.key)
			}
			list = append(list, s)
		}
	}
	add(func(p pair) string { return place(r.opt.Config, p) }, pairs)
	if r.server && !r.partial {
		add(func(p pair) string { return "env " + strings.ToUpper(strings.ReplaceAll(p.key, ".", "_")) }, serverEnvironment(r.opt.Environ))
	}
	add(func(pair) string { return r.opt.PropertiesName }, extra)
	for _, s := range r.translate(list) {
		r.connector.add(s)
	}
	return r.resolveAll()
}

// readWorkerFile returns the settings in the worker's file. It ignores the file's connectors and their errors.
func (r *reading) readWorkerFile() ([]pair, error) {
	c, err := r.content(r.opt.Worker, r.opt.WorkerData)
	switch {
	case isServer(c.connector):
		return nil, &Error{Text: r.opt.Worker + ": this file configures Debezium Server, not a Connect worker", Fix: problem.Plain("pass it as the connector's file")}
	case c.worker != nil, slices.ContainsFunc(c.connector, func(p pair) bool { return p.strimzi }):
		return c.worker, nil
	}
	return c.connector, err // a plain list of keys is read like a connector's
}

func newSetting(p pair, origin string, worker bool) *setting {
	s := &setting{written: p.key, key: p.key, raw: p.value, origin: origin, set: true, worker: worker}
	if p.aside != "" {
		s.aside = ignored(p.aside)
		s.aside.hint = p.hint
	}
	return s
}

// content reads a file, or what is given in its place; empty when there is neither.
func (r *reading) content(name string, data []byte) (content, error) {
	if name == "" && data == nil {
		return content{}, nil
	}
	if data == nil {
		var err error
		if data, err = r.opt.ReadFile(name); err != nil {
			return content{}, &Error{Text: err.Error(), Fix: problem.Plain("check the file's path and permissions")}
		}
	}
	c, err := readContent(name, data)
	c.substitute(r.env)
	c.applyScript(r.env)
	for _, p := range slices.Concat(c.connector, c.worker) {
		if !utf8.ValidString(p.value) {
			return content{}, notUTF8(name + ": " + p.key)
		}
	}
	if at := slices.IndexFunc(c.connector, func(p pair) bool { return p.ofWorker }); at >= 0 {
		c.connector, c.worker = c.connector[:at], slices.Concat(c.connector[at:], c.worker)
	}
	if c.connector == nil && c.worker == nil {
		c.connector = []pair{}
	}
	return c, err
}

// declareProviders takes the names that the worker's file gives to config
// providers. A worker's file that declares none may be a part of it only.
func (r *reading) declareProviders() {
	list := r.worker.byKey["config.providers"]
	if list == nil {
		return
	}
	declared := map[string]string{"env": providerEnv} // variables of scripts and templates are written so
	for _, name := range splitList(list.raw) {
		if class := r.worker.byKey["config.providers."+name+".class"]; class != nil {
			declared[name] = strings.TrimSpace(class.raw)
		}
	}
	r.resolver.providers = declared
}

// resolveAll replaces references and expressions, and finds out what is secret.
func (r *reading) resolveAll() error {
	x := &expander{env: r.env, file: map[string]string{}}
	for _, s := range r.connector.order {
		x.file[s.written] = s.raw
	}
	var errs Errors
	for _, s := range append(append([]*setting(nil), r.worker.order...), r.connector.order...) {
		var err error
		s.secret = isSecretName(s.written)
		if r.server && isServerKey(s.written) {
			x.named = strings.HasPrefix(s.key, "transforms.")
			if s.value, err = x.expand(s.raw); err != nil && strings.HasSuffix(s.key, ".replacement") {
				s.value, s.literal, err = s.raw, true, nil
			}
			s.secret = s.secret || x.secret
		} else {
			var text string
			if text, err = r.fill(s); err == nil {
				var secret bool
				s.value, secret, err = r.resolver.resolve(text)
				s.secret = s.secret || secret
			}
		}
		if err == nil || s.overridden != "" || s.aside.decision != "" {
			continue
		}
		s.value = s.raw
		if r.opt.Lenient {
			s.unresolved = err
			continue
		}
		errs = append(errs, &Error{Text: fmt.Sprintf("%s: %s: %v", s.origin, s.written, err), Fix: problem.Plain(problem.HintOr(err, ""))})
	}
	if len(errs) > 0 {
		return errs
	}
	return nil
}

// splitList cuts at commas and drops what is empty.
func splitList(text string) []string {
	var items []string
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
