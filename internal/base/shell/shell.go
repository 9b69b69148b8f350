// Package shell quotes the values in a command that a hint proposes. Many come from the database or from
// Kafka, where other roles write them, and an operator gives the command to a shell.
package shell

import "strings"

// Quote makes one word of s, which a POSIX shell takes as it is. An ordinary name gets no quotes.
func Quote(s string) string {
	plain := s != "" && strings.IndexFunc(s, func(r rune) bool {
		return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:-", r)
	}) < 0
	if plain {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// Flags gives a flag once for each value, as in "--table a --table b".
func Flags(flag string, values []string) string {
	words := make([]string, len(values))
	for i, v := range values {
		words[i] = flag + " " + Quote(v)
	}
	return strings.Join(words, " ")
}

// Words splits a line of results of Quote at the spaces between them. The words keep their quotes.
func Words(line string) (words []string) {
	start, quoted := 0, false
	for i := 0; i <= len(line); i++ {
		switch {
		case i == len(line), line[i] == ' ' && !quoted:
			if i > start {
				words = append(words, line[start:i])
			}
			start = i + 1
		case line[i] == '\'':
			quoted = !quoted
		case line[i] == '\\' && !quoted && i+1 < len(line):
			i++
		}
	}
	return words
}
