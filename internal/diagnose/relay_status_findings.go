package diagnose

import (
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/health"
)

// StatusFinding is an entry of a relay's list of findings. docs/reference/codes.md explains the codes.
type StatusFinding struct {
	Code      health.Code   `json:"code"`
	Alert     health.Alert  `json:"alert"`
	Origin    health.Origin `json:"origin,omitempty"`
	Subject   string        `json:"subject,omitempty"` // tells findings with one code apart
	Detail    *string       `json:"detail"`
	Hint      *string       `json:"hint"`
	HintSteps problem.Steps `json:"hint_steps,omitempty"`
}

// mostOfOneCode bounds the findings with the same code and alert in a Status.
const mostOfOneCode = 3

// addFindings fills in the list of findings.
func (s *Status) addFindings(from *health.Snapshot, flags problem.Flags) {
	s.Findings = []StatusFinding{}
	count := map[[3]string]int{}
	for _, f := range OfRelay(from) {
		entry := StatusFinding{Code: f.Code, Alert: f.Alert(), Origin: f.Origin}
		kind := [3]string{f.Code.String(), string(entry.Alert), string(f.Origin)}
		if count[kind]++; count[kind] > mostOfOneCode {
			continue
		}
		if f.Origin != "" { // a reader derives the other findings itself
			entry.Subject = f.Subject
		}
		entry.Detail = ClippedText(f.Text)
		entry.Hint, entry.HintSteps = render(f.Hint, flags)
		s.Findings = append(s.Findings, entry)
	}
}

// Codes returns the distinct codes of the findings, apart from those that have one of the origins in except.
func (s *Status) Codes(except ...health.Origin) (codes []health.Code) {
	for _, f := range s.Findings {
		if !slices.Contains(except, f.Origin) && !slices.Contains(codes, f.Code) {
			codes = append(codes, f.Code)
		}
	}
	return codes
}

// reported returns the findings that have an Origin.
func (s *Status) reported() []health.Finding {
	list := slices.Clip(s.own)
	for _, f := range s.Findings {
		if f.Origin != "" {
			list = append(list, f.Finding())
		}
	}
	return list
}

// Finding rebuilds the finding that the entry describes.
func (f StatusFinding) Finding() health.Finding {
	found := health.NewFinding(f.Code, words.OrEmpty(f.Detail), f.HintSteps.Remedy(words.OrEmpty(f.Hint)))
	found.Origin, found.Subject = f.Origin, f.Subject
	return found
}
