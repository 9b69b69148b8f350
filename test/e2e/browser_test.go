package e2e

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// chromium loads a page in headless Chromium and returns its DOM. It fails if the page breaks its own
// Content-Security-Policy, which forbids other origins, or if a script throws.
func chromium(t *testing.T, url string, flags ...string) string {
	t.Helper()
	path := testkit.NeedTool(t, "chromium")
	flags = append(flags, "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--user-data-dir="+t.TempDir(), "--hide-scrollbars", "--enable-logging=stderr", "--dump-dom", url)
	if os.Geteuid() == 0 {
		flags = append([]string{"--no-sandbox"}, flags...)
	}
	var log bytes.Buffer
	cmd := exec.CommandContext(testkit.Context(t), path, flags...)
	cmd.Stderr = &log
	dom, err := cmd.Output()
	if err != nil || regexp.MustCompile(`Content Security Policy|Uncaught`).Match(log.Bytes()) {
		t.Fatalf("chromium: %v\n%s", err, &log)
	}
	return string(dom)
}

// inBrowser renders a relay's page wide, and narrow and dark. WALPOST_TEST_SCREENSHOTS names a directory for the pictures.
func inBrowser(t *testing.T, r *relay, name, words string) {
	t.Run("in Chromium", func(t *testing.T) {
		dir := cmp.Or(os.Getenv("WALPOST_TEST_SCREENSHOTS"), t.TempDir())
		for form, flags := range map[string][]string{
			"wide":        {"--window-size=1100,1100"},
			"narrow-dark": {"--window-size=500,1900", "--blink-settings=preferredColorScheme=0"},
		} {
			dom := chromium(t, "http://"+r.Admin()+"/", append(flags, "--screenshot="+filepath.Join(dir, name+"-"+form+".png"))...)
			if !strings.Contains(dom, words) {
				t.Errorf("%s: the page lacks %q:\n%s", form, words, dom)
			}
		}
	})
}

// userScript selects the headline, and clicks the first copy button. The body gets the copied text.
const userScript = `<script nonce="test">
getSelection().selectAllChildren(document.querySelector("h1"));
navigator.clipboard.writeText = async text => { document.body.dataset.copied = text; };
document.querySelector("#added button").click();
</script></body>`

// refreshesInBrowser serves the relay's page twice, and then fails. The browser must show the second page, as stale,
// although its user has selected text and copied a command.
func refreshesInBrowser(t *testing.T, r *relay) {
	t.Run("refresh in Chromium", func(t *testing.T) {
		response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get("http://" + r.Admin() + "/")
		must.OK(t, err)
		page, err := io.ReadAll(response.Body)
		must.OK(t, cmp.Or(err, response.Body.Close()))
		response.Header.Del("Content-Length")
		const policy = "Content-Security-Policy"
		response.Header.Set(policy, strings.Replace(response.Header.Get(policy), "script-src", "script-src 'nonce-test'", 1))
		page = bytes.Replace(page, []byte("</body>"), []byte(userScript), 1)
		page = bytes.Replace(page, []byte("</main>"), []byte(`<p id="added" class="hint"><code>walpost <span>--help</span></code></p></main>`), 1)
		var served atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
			if request.URL.Path != "/" {
				t.Errorf("the page has requested %s", request.URL)
			} else if n := served.Add(1); n > 2 {
				w.WriteHeader(http.StatusServiceUnavailable)
			} else {
				maps.Copy(w.Header(), response.Header)
				_, _ = w.Write(bytes.Replace(page, []byte("</main>"), fmt.Appendf(nil, "answer %d</main>", n), 1))
			}
		}))
		defer server.Close()
		dom := chromium(t, server.URL, "--virtual-time-budget=18000")
		for _, want := range []string{"answer 2", `<main class="stale">`, `data-copied="walpost --help"`} {
			if !strings.Contains(dom, want) {
				t.Errorf("after %d requests, the page lacks %s:\n%s", served.Load(), want, dom)
			}
		}
	})
}
