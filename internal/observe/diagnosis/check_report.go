package diagnosis

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/health"
)

// CheckLine is one line of "walpost check". Code and Subject identify it, whatever its severity.
type CheckLine struct {
	// Code names the check, and replaces the finding's.
	Code string `json:"code"`
	health.Finding
	// Subject is the broker, topic or other object, where a check has several.
	Subject string `json:"subject,omitempty"`
}

// CheckSkipped names a check that could not run because an earlier one failed.
type CheckSkipped struct {
	Code    string      `json:"code"`
	Part    health.Part `json:"part"`
	Subject string      `json:"subject,omitempty"`
}

// CheckReport is the result of "walpost check".
type CheckReport struct {
	Lines      []CheckLine    `json:"findings"`
	NotChecked []CheckSkipped `json:"not_checked"`
}

// Count returns the number of lines with a severity.
func (r CheckReport) Count(severity health.Severity) (n int) {
	for _, l := range r.Lines {
		if l.Severity == severity {
			n++
		}
	}
	return n
}

// JoinChecks concatenates reports. The slices of the result are never nil.
func JoinChecks(reports ...CheckReport) CheckReport {
	all := CheckReport{Lines: []CheckLine{}, NotChecked: []CheckSkipped{}}
	for _, r := range reports {
		all.Lines, all.NotChecked = append(all.Lines, r.Lines...), append(all.NotChecked, r.NotChecked...)
	}
	return all
}

// checkWriter collects the lines of one part.
type checkWriter struct {
	CheckReport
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

func (w *checkWriter) skip(codes ...string) {
	for _, code := range codes {
		w.item(code, "").skip()
	}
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
	f := health.Finding{Severity: severity, Part: i.to.part, Text: text, Next: next}
	if next != nil {
		f.Role = i.role
	}
	i.to.Lines = append(i.to.Lines, CheckLine{i.code, f, i.subject})
}

func (i checkItem) pass(format string, args ...any) {
	i.add(health.Pass, fmt.Sprintf(format, args...), "")
}

func (i checkItem) skip() {
	i.to.NotChecked = append(i.to.NotChecked, CheckSkipped{i.code, i.to.part, i.subject})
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

// certificateNotice is how long before its expiry a certificate gets a warning.
const certificateNotice = 14 * 24 * time.Hour

// certificate reports the certificate of a chain that expires first. A connection has just succeeded with the
// chain, so an expired one is only a warning.
func (i checkItem) certificate(chain []*x509.Certificate, now time.Time, renew string) {
	if len(chain) == 0 {
		return
	}
	first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	name, end := first.Subject.String(), first.NotAfter.UTC().Format(time.RFC3339)
	switch left := first.NotAfter.Sub(now); {
	case left < 0:
		i.add(health.Warn, fmt.Sprintf("certificate %q expired at %s", name, end), renew)
	case left < certificateNotice:
		i.add(health.Warn, fmt.Sprintf("certificate %q expires in %s, at %s", name, words.Plural(int(left.Hours()/24), "day"), end), renew)
	default:
		i.pass("certificate %q is valid until %s", name, end)
	}
}
