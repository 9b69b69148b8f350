package config

import (
	"slices"
)

// keepFileEntries applies the file's entries to the tables that a flag or a variable names.
func (l *loader) keepFileEntries(options []Option) {
	const key = "postgres.tables"
	p, origin := &l.cfg.Postgres, l.cfg.origins[key]
	if origin.layer <= layerFile || l.file == nil {
		return
	}
	set, ok := l.file.values[key]
	if !ok {
		return
	}
	l.expand(&options[slices.IndexFunc(options, func(o Option) bool { return o.Name == key })], key, set.node)
	l.file.value(key, &p.InFile, set.node)
	faults, applies := l.file.errs, l.cfg.Debezium.Enabled() || p.HasPatterns()
	l.file.errs = nil
	for i, t := range p.Tables {
		entry, ok := findEntry(p.InFile, t.Schema, t.Name)
		if ok && !l.cfg.Debezium.Enabled() { // a connector maps the columns, and RetentionCondition reads InFile
			entry.Pattern, entry.MatchedBy = t.Pattern, nil
			p.Tables[i], applies = entry, true
		}
	}
	if applies {
		l.errs = append(l.errs, faults...)
	}
}
