package connectorconfig

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/walpost/walpost/internal/base/problem"
)

// DefaultVersion is the version of Debezium that is reproduced where none is
// named, and the file does not tell.
const DefaultVersion = "3.6"

// version of Debezium, of which major and minor decide about bytes.
type version struct {
	major, minor int
	patch        string // as it was written; empty: the newest
}

// patches are the newest releases of the versions.
var patches = map[[2]int]string{
	{1, 9}: "7", {2, 0}: "1", {2, 1}: "4", {2, 2}: "1", {2, 3}: "7", {2, 4}: "2", {2, 5}: "4", {2, 6}: "2", {2, 7}: "4",
	{3, 0}: "8", {3, 1}: "3", {3, 2}: "7", {3, 3}: "2", {3, 4}: "3", {3, 5}: "2", {3, 6}: "1", {3, 7}: "1", {3, 8}: "0",
}

// Versions returns the supported versions of Debezium, such as 3.6.
func Versions() []string {
	var list []string
	for v := range patches {
		list = append(list, version{major: v[0], minor: v[1]}.String())
	}
	slices.Sort(list)
	return list
}

// release is how Debezium names the version in what it publishes.
func (v version) release() string {
	return v.String() + "." + v.patchNumber() + ".Final"
}

// patchNumber is that of the newest release where none was written.
func (v version) patchNumber() string { return cmp.Or(v.patch, patches[[2]int{v.major, v.minor}], "0") }

func (v version) numbers() [3]int {
	patch, _ := strconv.Atoi(v.patchNumber())
	return [3]int{v.major, v.minor, patch}
}

// before compares with a release that changed something within a minor version.
func (v version) before(release ...int) bool {
	numbers := v.numbers()
	return slices.Compare(numbers[:], release) < 0
}

// written is what gives the same version again.
func (v version) written() string {
	if v.patch == "" {
		return v.String()
	}
	return v.String() + "." + v.patch
}

func (v version) atLeast(major, minor int) bool {
	return v.major > major || v.major == major && v.minor >= minor
}

func (v version) String() string { return fmt.Sprintf("%d.%d", v.major, v.minor) }

var versionText = regexp.MustCompile(`^v?(\d{1,3})\.(\d{1,3})(?:\.(\d{1,3}))?(?:[.-].*)?$`)

// parseVersion takes 3.6, and 3.6.1.Final as releases are called.
func parseVersion(text string) (version, error) {
	if text == "" {
		text = DefaultVersion
	}
	const hint = "specify the Debezium version to reproduce: 1.9, or 2.0 to 3.8, such as \"3.6\""
	m := versionText.FindStringSubmatch(text)
	if m == nil {
		return version{}, &Error{Text: fmt.Sprintf("debezium.version: %q is not a version", text), Fix: problem.Plain(hint)}
	}
	major, _ := strconv.Atoi(m[1])
	minor, _ := strconv.Atoi(m[2])
	v := version{major, minor, m[3]}
	if !v.atLeast(1, 9) || v.atLeast(3, 9) {
		return version{}, &Error{Text: fmt.Sprintf("debezium.version: version %s is not supported", v), Fix: problem.Plain(hint)}
	}
	return v, nil
}

// contextHeaders is how many __debezium.context.* headers a version adds.
func (v version) contextHeaders() int {
	switch {
	case v.atLeast(3, 4):
		return 4
	case v.atLeast(3, 2):
		return 3
	default:
		return 0
	}
}
