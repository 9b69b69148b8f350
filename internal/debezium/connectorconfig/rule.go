package connectorconfig

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
)

// verdict is what is decided about a key with its value.
type verdict struct {
	decision   Decision
	severity   Severity
	does       string
	difference string
	hint       string
	fix        *problem.Remedy // the source of hint, for a difference
	variable   string          // see Entry.Variable
	// near says that the key looks like a misspelt one, so that it is read first.
	near bool
}

// decide decides about a key, and puts what it means into the Spec.
type decide func(r *reading, s *setting) verdict

// rule is one row of the tables of keys.
type rule struct {
	key string // a * at the end stands for any text
	def string // Debezium's default
	// show lists the key when it is not set, because its default matters.
	show bool
	// own says that Convert does not keep the key, because walpost has an option
	// of its own for it or needs it no more.
	own    bool
	decide decide
}

// same is a verdict on what walpost does like Debezium.
func same(does string) verdict {
	return verdict{decision: Honoured, severity: SeveritySame, does: does}
}

// noted is like same, with something worth reading once.
func noted(does, difference string) verdict {
	return verdict{decision: Honoured, severity: SeverityNote, does: does, difference: difference}
}

// differs is a verdict on what walpost does in another way.
func differs[A problem.Advice](decision Decision, does, difference string, hint A) verdict {
	fix := problem.AsRemedy(hint)
	return verdict{decision: decision, severity: SeverityDiffers, does: does, difference: difference, hint: fix.String(), fix: fix}
}

// advised is like noted, with something to do about it.
func advised(does, difference, hint string) verdict {
	return verdict{decision: Honoured, severity: SeverityNote, does: does, difference: difference, hint: hint}
}

// later is a verdict on a setting whose reference cannot be resolved here.
func later(err error) verdict {
	hint := problem.HintOr(err, "")
	if _, unrendered := errors.AsType[unrenderedError](err); unrendered {
		return advised("cannot be resolved, here or at run time", err.Error(), hint)
	}
	v := advised("read when walpost runs", err.Error(), hint)
	if unset, ok := errors.AsType[*unsetVariableError](err); ok {
		v.variable = unset.variable
	}
	return v
}

// ignored is a verdict on what does not matter.
func ignored(why string) verdict {
	return verdict{decision: Ignored, severity: SeverityNote, does: why}
}

// misspelt is a verdict on a key that has no effect, although it looks as if one
// was meant.
func misspelt(why, hint string) verdict {
	return verdict{decision: Ignored, severity: SeverityNote, does: why, hint: hint, near: true}
}

// moot is a verdict on what does not matter and has the default's value.
func moot(why string) verdict {
	return verdict{decision: Ignored, severity: SeveritySame, does: why}
}

// refused is a verdict that walpost does not run with it.
func refused(why, hint string) verdict {
	return verdict{decision: Refused, severity: SeverityRefused, does: why, hint: hint}
}

// ignore always ignores.
func ignore(why string) decide {
	return func(*reading, *setting) verdict { return ignored(why) }
}

// refuse always refuses.
func refuse(why, hint string) decide {
	return func(*reading, *setting) verdict { return refused(why, hint) }
}

// refuseUnless refuses everything but the harmless values, which change nothing.
func refuseUnless(harmless []string, why, hint string) decide {
	return func(_ *reading, s *setting) verdict {
		v := strings.TrimSpace(s.value)
		if slices.ContainsFunc(harmless, func(h string) bool { return strings.EqualFold(h, v) }) {
			return moot("the default value has no effect")
		}
		return refused(why, hint)
	}
}

// text takes any value.
func text(does string, put func(r *reading, v string)) decide {
	return func(r *reading, s *setting) verdict {
		put(r, strings.TrimSpace(s.value))
		return same(does)
	}
}

// boolean takes true and false, as Debezium does: yes and 1 are errors. Each has
// its own meaning.
func boolean(yes, no string, put func(r *reading, v bool)) decide {
	return withValue(parseBool, func(r *reading, _ *setting, v bool) verdict {
		if put(r, v); v {
			return same(yes)
		}
		return same(no)
	})
}

// oneOf takes one of the values, in any case.
func oneOf(values []string, does string, put func(r *reading, v string)) decide {
	return parsed(func(s *setting) (string, string) {
		v := strings.TrimSpace(s.value)
		for _, want := range values {
			if strings.EqualFold(v, want) {
				return want, ""
			}
		}
		return "", "use one of " + strings.Join(values, ", ")
	}, does, put)
}

// millis takes a number of milliseconds.
func millis(does string, put func(r *reading, v time.Duration)) decide {
	return parsed(parseMillis, does, put)
}

// number takes a whole number that is not negative.
func number(does string, put func(r *reading, v int)) decide {
	return parsed(atLeast(0), does, put)
}

func atLeast(least int) func(s *setting) (int, string) {
	return func(s *setting) (int, string) { return parseInt(s, least) }
}

func parsed[T any](parse func(s *setting) (v T, hint string), does string, put func(r *reading, v T)) decide {
	return withValue(parse, func(r *reading, _ *setting, v T) verdict {
		put(r, v)
		return same(does)
	})
}

// withValue refuses a malformed value, and lets next decide about any other.
func withValue[T any](parse func(s *setting) (v T, hint string), next func(r *reading, s *setting, v T) verdict) decide {
	return func(r *reading, s *setting) verdict {
		v, hint := parse(s)
		if hint != "" {
			return malformed(s, hint)
		}
		return next(r, s, v)
	}
}

// malformed is a verdict on a value that Debezium does not take either.
func malformed(s *setting, hint string) verdict {
	return refused(fmt.Sprintf("Debezium does not accept the value %q", s.show()), hint)
}

func parseBool(s *setting) (v bool, hint string) {
	switch strings.ToLower(strings.TrimSpace(s.value)) {
	case "true":
		return true, ""
	case "false":
		return false, ""
	}
	return false, "use true or false"
}

func parseInt(s *setting, least int) (v int, hint string) {
	n, err := strconv.ParseInt(strings.TrimSpace(s.value), 10, 32)
	if err != nil || int(n) < least {
		return 0, fmt.Sprintf("use a whole number, at least %d", least)
	}
	return int(n), ""
}

func parseMillis(s *setting) (v time.Duration, hint string) {
	n, err := strconv.ParseInt(strings.TrimSpace(s.value), 10, 64)
	if err != nil || n < 0 || n > int64(1<<63-1)/int64(time.Millisecond) {
		return 0, "use a number of milliseconds"
	}
	return time.Duration(n) * time.Millisecond, ""
}
