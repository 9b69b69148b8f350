package stored

import (
	"cmp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

// Failure is an error that only the relay saw. Its text and steps are only displayed. The methods accept nil.
type Failure struct {
	Code  string        `json:"code,omitempty"` // Kafka's name for the error, a reason for the quarantine, or a constant below
	Text  string        `json:"text"`
	Steps problem.Steps `json:"steps,omitempty"`
}

// The codes that say more than Kafka's name for an error.
const (
	TopicNotCreated = "topic_not_created" // the relay has tried to create the missing topic
	TimestampTooNew = "timestamp_too_new"
	TimestampTooOld = "timestamp_too_old"
	RelayExited     = "relay_exited" // a relay exited while it published the event
)

// FailureOf returns the stored form of an error.
func FailureOf(code string, err error) *Failure {
	return &Failure{Code: code, Text: err.Error(), Steps: problem.RemedyOf(err).Export()}
}

// Is reports whether the failure has one of the codes.
func (f *Failure) Is(codes ...string) bool { return f != nil && slices.Contains(codes, f.Code) }

// Cause returns the text.
func (f *Failure) Cause() string { return cmp.Or(f, &Failure{}).Text }

// Remedy returns the steps.
func (f *Failure) Remedy() *problem.Remedy { return cmp.Or(f, &Failure{}).Steps.Remedy("") }

// String returns the text, followed by the hint.
func (f *Failure) String() string {
	return strings.TrimSuffix(f.Cause()+"; "+f.Remedy().String(), "; ")
}
