package pgserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/proc"
)

// artifacts are the versions that are taken from Maven when there is no other server.
var artifacts = map[int]string{
	14: "14.23.0",
	15: "15.18.0",
	16: "16.14.0",
	17: "17.10.0",
	18: "18.4.0",
	19: "19.0.0",
}

// Default is the major version that tests use unless they ask for another.
const Default = 18

// newestOnConda is the newest major version that conda-forge has. Asking for a newer one would cost seconds at each start.
const newestOnConda = 18

// Majors returns the major versions that can be started, oldest first.
func Majors() []int { return []int{14, 15, 16, 17, 18, 19} }

// Binaries is an unpacked or installed PostgreSQL.
type Binaries struct {
	Dir     string // with initdb and postgres
	Version string // such as 17.10
	Major   int
	Source  string // "the machine", "conda-forge" or "Maven artifacts"
}

// NoBinariesError says that there is no server to start.
type NoBinariesError struct {
	Major int
	Err   error
}

func (e *NoBinariesError) Error() string {
	return fmt.Sprintf("find PostgreSQL %d: none installed, and %v", e.Major, e.Err)
}

// Unwrap returns the cause.
func (e *NoBinariesError) Unwrap() error { return e.Err }

// Hint says what to do about it.
func (e *NoBinariesError) Hint() string {
	return fmt.Sprintf("install the server package of PostgreSQL %d, or micromamba, or Maven (mvn on PATH) with access to Maven Central", e.Major)
}

// binariesByMajor holds the results of Find, because a search runs several programs.
var binariesByMajor sync.Map

// Find looks for binaries of that major version, 0 for any.
func Find(ctx context.Context, major int, log func(string, ...any)) (Binaries, error) {
	if known, ok := binariesByMajor.Load(major); ok {
		return known.(Binaries), nil
	}
	found, err := search(ctx, major, log)
	if err == nil {
		binariesByMajor.Store(major, found)
	}
	return found, err
}

func search(ctx context.Context, major int, log func(string, ...any)) (Binaries, error) {
	user, err := proc.Unprivileged()
	if err != nil {
		return Binaries{}, err
	}
	if found, ok := installed(ctx, user, major); ok {
		return found, nil
	}
	if major == 0 {
		major = Default
	}
	return fetched(ctx, user, major, strconv.Itoa(major), artifacts[major], log)
}

// findRelease fetches a release such as 17.4, whatever is installed.
func findRelease(ctx context.Context, release string, log func(string, ...any)) (Binaries, error) {
	user, err := proc.Unprivileged()
	if err != nil {
		return Binaries{}, err
	}
	name, _, _ := strings.Cut(release, ".")
	major, err := strconv.Atoi(name)
	if err != nil {
		return Binaries{}, err
	}
	return fetched(ctx, user, major, release, release+".0", log)
}

func fetched(ctx context.Context, user proc.User, major int, release, artifact string, log func(string, ...any)) (Binaries, error) {
	var err error
	if major <= newestOnConda {
		var found Binaries
		if found, err = fromConda(ctx, user, release, log); err == nil {
			return found, nil
		}
	}
	found, mavenErr := fromMaven(ctx, user, artifact, log)
	if mavenErr != nil {
		return Binaries{}, &NoBinariesError{Major: major, Err: errors.Join(err, mavenErr)}
	}
	return found, nil
}

// fromConda fetches a server with all programs.
func fromConda(ctx context.Context, user proc.User, release string, log func(string, ...any)) (Binaries, error) {
	cache, err := fetch.Open(user, log)
	if err != nil {
		return Binaries{}, err
	}
	dir, err := cache.CondaPostgres(ctx, release)
	if err != nil {
		return Binaries{}, err
	}
	found, err := inspect(ctx, user, filepath.Join(dir, "bin"))
	found.Source = "conda-forge"
	return found, err
}

// fromMaven fetches a server without client programs.
func fromMaven(ctx context.Context, user proc.User, version string, log func(string, ...any)) (Binaries, error) {
	if version == "" {
		return Binaries{}, errors.New("artifacts are known for 14 to 19 only")
	}
	cache, err := fetch.Open(user, log)
	if err != nil {
		return Binaries{}, err
	}
	dir, err := cache.MavenPostgres(ctx, version)
	if err != nil {
		return Binaries{}, err
	}
	found, err := inspect(ctx, user, filepath.Join(dir, "bin"))
	found.Source = "Maven artifacts"
	return found, err
}

// installed finds the newest installed server of that major version that has these programs.
func installed(ctx context.Context, user proc.User, major int, programs ...string) (Binaries, bool) {
	var best Binaries
	for _, dir := range installedDirs(ctx) {
		found, err := inspect(ctx, user, dir)
		if err != nil || major != 0 && found.Major != major || found.Major <= best.Major || !found.has(programs) {
			continue
		}
		best = found
		best.Source = "the machine"
	}
	return best, best.Dir != ""
}

func (b Binaries) has(programs []string) bool {
	return !slices.ContainsFunc(programs, func(name string) bool {
		_, err := exec.LookPath(filepath.Join(b.Dir, name))
		return err != nil
	})
}

func installedDirs(ctx context.Context) []string {
	var dirs []string
	if out, err := exec.CommandContext(ctx, "pg_config", "--bindir").Output(); err == nil {
		dirs = append(dirs, strings.TrimSpace(string(out)))
	}
	for _, pattern := range []string{
		"/usr/lib/postgresql/*/bin",          // Debian, Ubuntu
		"/usr/pgsql-*/bin",                   // Red Hat
		"/opt/homebrew/opt/postgresql@*/bin", // macOS
		"/usr/local/opt/postgresql@*/bin",
	} {
		found, _ := filepath.Glob(pattern)
		dirs = append(dirs, found...)
	}
	if path, err := exec.LookPath("postgres"); err == nil {
		dirs = append(dirs, filepath.Dir(path))
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

var versionPattern = regexp.MustCompile(`\(PostgreSQL\) ((\d+)\.\d+)`)

// inspect runs the server as the user that it is for, so a folder that the user
// cannot reach does not count.
func inspect(ctx context.Context, user proc.User, dir string) (Binaries, error) {
	if _, err := os.Stat(filepath.Join(dir, "initdb")); err != nil {
		return Binaries{}, err
	}
	out, err := proc.Run(ctx, user, proc.Env(), filepath.Join(dir, "postgres"), "--version")
	if err != nil {
		return Binaries{}, err
	}
	match := versionPattern.FindStringSubmatch(out)
	if match == nil {
		return Binaries{}, fmt.Errorf("%s --version says %q", dir, out)
	}
	major, err := strconv.Atoi(match[2])
	if err != nil {
		return Binaries{}, err
	}
	return Binaries{Dir: dir, Version: match[1], Major: major}, nil
}

// Tool returns the path of a client program such as pg_recvlogical or pgbench:
// the server's own, else an installed one (Maven artifacts have none).
func (s *Server) Tool(ctx context.Context, name string) (string, error) {
	for _, dir := range append([]string{s.binaries.Dir}, installedDirs(ctx)...) {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path, nil
		}
	}
	path, err := exec.LookPath(name)
	if err != nil {
		return "", fmt.Errorf("find %s: %w (install the PostgreSQL client programs)", name, err)
	}
	return path, nil
}
