package check

import (
	"crypto/x509"
	"fmt"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
)

// Skipped names a check that could not run because an earlier one failed.
type Skipped struct {
	Code    string      `json:"code"`
	Part    health.Part `json:"part"`
	Subject string      `json:"subject,omitempty"`
}

// Report is the result of "walpost check".
type Report struct {
	Lines      []health.Finding // a line's code names its check, whatever the severity
	NotChecked []Skipped
}

// Count returns the number of lines with a severity.
func (r Report) Count(severity health.Severity) (n int) {
	for _, l := range r.Lines {
		if l.Severity == severity {
			n++
		}
	}
	return n
}

// Join concatenates reports. The slices of the result are never nil.
func Join(reports ...Report) Report {
	all := Report{Lines: []health.Finding{}, NotChecked: []Skipped{}}
	for _, r := range reports {
		all.Lines, all.NotChecked = append(all.Lines, r.Lines...), append(all.NotChecked, r.NotChecked...)
	}
	return all
}

// checkWriter collects the lines of one part.
type checkWriter struct {
	Report
	part health.Part
}

// checkItem is a line whose result is still open.
type checkItem struct {
	to                  *checkWriter
	code, subject, role string
}

func (w *checkWriter) item(code, subject string) checkItem {
	return checkItem{to: w, code: code, subject: subject}
}

// by names the role that can apply the fix.
func (i checkItem) by(role string) checkItem {
	i.role = role
	return i
}

func (i checkItem) add(severity health.Severity, text, next string) {
	i.advise(severity, text, problem.Plain(next))
}

// advise writes the line. Its next step is the whole remedy.
func (i checkItem) advise(severity health.Severity, text string, next *problem.Remedy) {
	f := health.Finding{Code: health.ParseCode(i.code), Subject: i.subject, Severity: severity, Part: i.to.part, Text: text, Next: next}
	if next != nil {
		f.Role = i.role
	}
	i.to.Lines = append(i.to.Lines, f)
}

func (i checkItem) pass(format string, args ...any) {
	i.add(health.Pass, fmt.Sprintf(format, args...), "")
}

func (i checkItem) skip() {
	i.to.NotChecked = append(i.to.NotChecked, Skipped{i.code, i.to.part, i.subject})
}

// problem reports an error with its own hint, in the words of init and the relay.
func (i checkItem) problem(severity health.Severity, err error) {
	text, next := err.Error(), problem.RemedyOr(err, "fix the cause, and run the check again")
	first := next.First()
	remark := problem.Plain(strings.TrimPrefix(first.Warning.String(), ", ")).Append(next.After(next.Next()))
	i.advise(severity, text, next)
	if line := &i.to.Lines[len(i.to.Lines)-1]; first.SQL != "" && remark != nil { // the statement stands alone, so that it can be pasted
		line.Next = problem.SQL(first.SQL)
		line.Hint = line.Next.Append(remark)
	}
}

// certificate reports the certificate of a chain that expires first. A connection has just succeeded with the
// chain, so an expired one is only a warning.
func (i checkItem) certificate(chain []*x509.Certificate, now time.Time, renew string) {
	if text, soon := diagnose.Expiry(chain, now); soon {
		i.add(health.Warn, text, renew)
	} else if text != "" {
		i.pass("%s", text)
	}
}
