package config

import (
	"slices"
)

// keepFileEntries applies the file's entries to the tables that a flag or a variable names. The exception is a variable
// that names a table whose own entry maps no id or no payload: a deployment may be running without that entry.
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
		complete := len(faults) == 0 && entry.Columns.ID != "" && entry.Columns.Payload != ""
		switch {
		case !ok || l.cfg.Debezium.Enabled(): // a connector maps the columns, and RetentionCondition reads InFile
		case origin.layer == layerFlag || complete || entry.MatchedBy != nil:
			entry.Pattern, entry.MatchedBy = t.Pattern, nil
			p.Tables[i], applies = entry, true
		case len(faults) > 0 || entry.Columns != (Columns{}) || len(entry.Headers)+len(entry.HeaderValues)+len(entry.Ignore) > 0:
			l.warn(origin.place+" replaces the entry for "+t.String()+" in "+l.file.path+", so its columns and headers do not apply",
				"omit "+origin.place+": the file names the table")
		}
	}
	if applies {
		l.errs = append(l.errs, faults...)
	}
}
