package config

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/walpost"
)

const envPrefix = "WALPOST_"

// ConsumerDSNEnv is the variable from which "walpost locate" takes the database of a consumer.
const ConsumerDSNEnv = "WALPOST_CONSUMER_DSN"

// BeforeUpgradeEnv is the variable that stands for "walpost check --before-upgrade".
const BeforeUpgradeEnv = "WALPOST_BEFORE_UPGRADE"

// environment maps the names of all variables, also of empty ones, to their cleaned values.
func environment(list []string) map[string]string {
	env := make(map[string]string, len(list))
	for _, pair := range list {
		if name, value, ok := strings.Cut(pair, "="); ok {
			// The first name in an env file can carry the file's byte order mark.
			env[bare(name)] = clean(value)
		}
	}
	return env
}

// envNames lists the option's variables: the one named after the flag, and the one named after the key.
func (o *Option) envNames(suffix string) []string {
	byKey := envPrefix + strings.ToUpper(strings.ReplaceAll(o.Name, ".", "_"))
	return slices.Compact([]string{o.Env() + suffix, byKey + suffix})
}

// present returns the names that have a value. An empty variable is what "X: ${X:-}" in a
// compose file leaves, and counts as unset.
func (l *loader) present(names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return bare(l.env[name]) == "" })
}

func (l *loader) fromEnv(o *Option, at any) bool {
	direct := l.present(o.envNames(""))
	var byFile []string
	if o.Secret {
		byFile = l.present(o.envNames("_FILE"))
	}
	switch {
	case len(direct) > 0 && len(byFile) > 0:
		l.both(o, direct[0], byFile[0])
	case len(byFile) > 0:
		l.secret(o, at, bare(l.env[byFile[0]]), "env "+byFile[0], byFile[0], layerEnv)
	case len(direct) > 0:
		name := direct[0]
		l.cfg.origins[o.Name] = Origin{Text: "env " + name, place: name, layer: layerEnv}
		l.parse(o, at, l.meant(o, l.env[name], name))
	}
	return len(direct)+len(byFile) > 0
}

// checkEnvNames reports an option whose two variables disagree.
func (l *loader) checkEnvNames(o *Option) {
	compare := func(suffix string, same func(a, b string) bool) {
		if names := l.present(o.envNames(suffix)); len(names) == 2 && !same(l.env[names[0]], l.env[names[1]]) {
			l.fail(names[0]+" and "+names[1]+" name the same setting and have different values", "keep one of them")
			l.bad[o.Name] = true
		}
	}
	compare("", o.sameValue)
	if o.Secret {
		compare("_FILE", func(a, b string) bool { return bare(a) == bare(b) })
	}
}

// sameValue reports whether two texts mean the same, as 7d and 168h do.
func (o *Option) sameValue(a, b string) bool {
	if !o.literal() {
		a, b = bare(a), bare(b)
	}
	one, other := o.at(&Config{}), o.at(&Config{})
	return o.enumValue(a) == o.enumValue(b) ||
		parseText(one, a) == nil && parseText(other, b) == nil && reflect.DeepEqual(one, other)
}

var (
	// serviceVariable matches what Kubernetes injects for a service whose name begins with walpost.
	// NAME_PORT counts only with a URL as its value: WALPOST_ADMIN_PORT=8642 is a user's guess.
	serviceVariable = regexp.MustCompile(`^\w+_(SERVICE_HOST=|SERVICE_PORT(_\w+)?=|PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?=|PORT=(tcp|udp|sctp)://)`)
	// testVariable matches the variables of walpost's own tests.
	testVariable = regexp.MustCompile(`^WALPOST_(TEST_|E2E_|BENCH_|FAILPOINTS$)`)
)

// warnUnusedEnv names each WALPOST_* variable that nothing reads.
func (l *loader) warnUnusedEnv(options []Option) {
	var known []string
	for i := range options {
		o := &options[i]
		known = append(known, o.envNames("")...)
		if o.Secret {
			known = append(known, o.envNames("_FILE")...)
		}
	}
	known = append(known, FileEnv, ConsumerDSNEnv, BeforeUpgradeEnv)
	for _, name := range slices.Sorted(maps.Keys(l.env)) {
		if !strings.HasPrefix(strings.ToUpper(name), envPrefix) || slices.Contains(known, name) || l.file.refersTo(name) ||
			serviceVariable.MatchString(name+"="+l.env[name]) || testVariable.MatchString(name) {
			continue
		}
		hint := fmt.Sprintf("see %q for all variables", walpost.ConfigReference)
		if near, ok := closestVariable(name, known); ok {
			hint = "did you mean " + near + "?"
		}
		l.note("environment variable "+name+" is not used", hint)
	}
}

// otherWords translates what other programs call a setting.
var otherWords = strings.NewReplacer("URL", "DSN", "BOOTSTRAP", "BROKERS", "SSL", "TLS")

// closestVariable suggests the variable that name misspells, shortens or extends.
func closestVariable(name string, known []string) (string, bool) {
	short := make([]string, len(known))
	for i, k := range known {
		short[i] = k[len(envPrefix):]
	}
	rest := strings.ToUpper(name)[len(envPrefix):]
	if near, ok := Closest(rest, short); ok && distance(rest, near) <= 2 {
		return envPrefix + near, true
	}
	words := strings.FieldsFunc(otherWords.Replace(rest), func(r rune) bool { return strings.ContainsRune("_.-", r) })
	best, most := "", 0
	for _, candidate := range short {
		theirs := strings.Split(candidate, "_")
		shared := 0
		for _, word := range theirs {
			if slices.Contains(words, word) {
				shared++
			}
		}
		if shared > most && shared == min(len(words), len(theirs)) {
			best, most = candidate, shared
		}
	}
	return envPrefix + best, most > 0
}
