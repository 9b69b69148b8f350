// Package walpost declares the command lines that walpost proposes to an operator. No other package can create
// one, and a test passes each through the real flag parser.
package walpost

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/shell"
)

// Command is an immutable command line. An argument in capitals is a placeholder, which With or the operator fills in.
type Command struct {
	name string   // such as "slot drop"
	args []string // quoted for a shell
}

var declared []Command

func declare(name, args string) Command {
	c := Command{name, shell.Words(args)}
	declared = append(declared, c)
	return c
}

// Declared returns all declared commands.
func Declared() []Command { return slices.Clone(declared) }

// Parse decodes a result of Command.String that was stored or received. ok is false unless its subcommand is declared.
func Parse(line string) (c Command, ok bool) {
	for _, d := range declared {
		if args, found := strings.CutPrefix(line+" ", "walpost "+d.name+" "); found && len(d.name) > len(c.name) {
			c = Command{d.name, shell.Words(args)}
		}
	}
	return c, c.String() == line
}

// Name returns the subcommand, such as "slot drop".
func (c Command) Name() string { return c.name }

func (c Command) String() string {
	return strings.Join(append([]string{"walpost", c.name}, c.args...), " ")
}

// Flag returns the argument after a flag, and whether the command has that flag.
func (c Command) Flag(name string) (value string, found bool) {
	i := slices.Index(c.args, "--"+name)
	if i >= 0 && i+1 < len(c.args) {
		value = c.args[i+1]
	}
	joined := func(arg string) bool { return strings.HasPrefix(arg, "--"+name+"=") } // as in --checkpoint=false
	return value, i >= 0 || slices.ContainsFunc(c.args, joined)
}

// With returns the command with values in its first placeholders. It quotes them for a shell.
func (c Command) With(values ...any) Command {
	c.args = slices.Clone(c.args)
	for i, arg := range c.args {
		if len(values) > 0 && 'A' <= arg[0] && arg[0] <= 'Z' {
			c.args[i] = shell.Quote(fmt.Sprint(values[0]))
			values = values[1:]
		}
	}
	return c
}

// And returns the command with the arguments of another form of the same subcommand appended.
func (c Command) And(other Command) Command {
	return Command{c.name, slices.Concat(c.args, other.args)}
}

// For returns the command with the flags that select a relay, which must be quoted already. They precede the other
// arguments, so that placeholders stay at the end.
func (c Command) For(relayFlags string) Command {
	return Command{c.name, slices.Concat(shell.Words(relayFlags), c.args)}
}

// ForGap limits a form of Recover to one gap. An id of zero, that of a gap that is not stored yet, changes nothing.
func (c Command) ForGap(id int64) Command {
	if id == 0 {
		return c
	}
	return c.And(recoverGap.With(id))
}

// Extends reports whether c is other, possibly with further arguments.
func (c Command) Extends(other Command) bool {
	return strings.HasPrefix(c.String()+" ", other.String()+" ")
}
