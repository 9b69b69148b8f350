package config

import (
	"fmt"
	"strconv"

	"github.com/spf13/pflag"
)

// AcceptForms makes a command's own flags accept the forms that options accept, such as 7d and
// yes, and adds the names that other tools use for them. Call it after all flags are defined.
func AcceptForms(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		switch f.Value.(type) {
		case *flagValue, *lenientValue, *synonym:
			return
		}
		// --key is a record's key, in which every byte counts.
		if convert := converters[f.Value.Type()]; convert != nil && f.Name != "key" {
			f.Value = &lenientValue{f.Value, convert}
		}
	})
	addSynonym(fs, "plan", "dry-run")
	if addSynonym(fs, "from", "since") {
		addSynonym(fs, "to", "until")
	}
}

// converters rewrite a value in the form that pflag reads, by pflag's name of the type.
var converters = map[string]func(string) (string, *Error){
	"bool": func(text string) (string, *Error) {
		v, bad := parseBool(bare(text))
		return strconv.FormatBool(v), bad
	},
	"duration": func(text string) (string, *Error) {
		d, bad := parseDuration(bare(text))
		return d.String(), bad
	},
	"int": always(bare), "int64": always(bare), "float64": always(bare),
	"string": always(clean), "stringArray": always(clean), "stringSlice": always(clean),
}

func always(convert func(string) string) func(string) (string, *Error) {
	return func(text string) (string, *Error) { return convert(text), nil }
}

type lenientValue struct {
	pflag.Value
	convert func(string) (string, *Error)
}

func (v *lenientValue) Set(text string) error {
	text, bad := v.convert(text)
	if bad != nil {
		return bad
	}
	return v.Value.Set(text)
}

// synonym is one of two names of a flag.
type synonym struct {
	pflag.Value
	flag  *pflag.Flag // the one that commands look up
	name  string
	other *synonym
	given bool
}

func (s *synonym) Set(text string) error {
	before := s.String()
	if err := s.Value.Set(text); err != nil {
		return err
	}
	if s.other.given && s.String() != before {
		return fmt.Errorf("--%s names the same flag and has a different value", s.other.name)
	}
	s.given, s.flag.Changed = true, true
	return nil
}

// addSynonym gives the named flag, if fs has it, a second name that the help does not list.
func addSynonym(fs *pflag.FlagSet, name, second string) bool {
	f := fs.Lookup(name)
	if f == nil || fs.Lookup(second) != nil {
		return false
	}
	one := &synonym{Value: f.Value, flag: f, name: name}
	one.other = &synonym{Value: f.Value, flag: f, name: second, other: one}
	f.Value = one
	fs.AddFlag(&pflag.Flag{Name: second, Usage: "same as --" + name, Value: one.other, DefValue: f.DefValue, NoOptDefVal: f.NoOptDefVal, Hidden: true})
	return true
}
