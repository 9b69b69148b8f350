package mapping

import (
	"cmp"
	"regexp"

	"github.com/walpost/walpost/slot/catalog"
)

var (
	// delayName matches the normalized names of columns that hold the time before which a row must not be sent.
	delayName = regexp.MustCompile(`^(event|message|msg|next)?(available|schedule|due|visible|delay|defer|notbefore|notuntil|earliest|` +
		`(run|send|publish|process|deliver|dispatch|execute|fire|release|enqueue|ready)(at|after)(utc|ms|millis)?$)`)
	// otherTimeName matches times that can be ahead of the clock for other reasons: deadlines, locks, and a writer's clock or time zone.
	otherTimeName = regexp.MustCompile(`expir|deadline|valid(until|to)|retain|retention|keep|purge|delet|lock|^lease|claim|` +
		`creat|insert|updat|modif|occur|^last|^(event)?time(stamp)?$`)
	// timeSuffix tells an integer time such as available_at from an integer such as schedule_id.
	timeSuffix = regexp.MustCompile(`(at|after|before|until|for|time|delay|ms|millis|secs?|seconds)$`)
)

// DelayColumns returns the columns whose names suggest a delay, and the other time columns, whose values could show one.
func DelayColumns(def *catalog.Definition) (named, possible []string) {
	for _, d := range def.Columns {
		c := Column{Name: d.Name, Type: cmp.Or(d.BaseOID, d.TypeOID)}
		switch name := normalize(c.Name); {
		case delayName.MatchString(name) && (c.isTimeOrDate() || d.Type == "interval" || c.is(kindInteger) && timeSuffix.MatchString(name)):
			named = append(named, c.Name)
		case c.isTimeOrDate() && !otherTimeName.MatchString(name) && !meansSettled(name):
			possible = append(possible, c.Name)
		}
	}
	return named, possible
}
