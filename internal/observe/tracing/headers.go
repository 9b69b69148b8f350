package tracing

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/walpost/walpost/internal/config"
)

var (
	headerName = regexp.MustCompile("^[\\w!#$%&'*+.^`|~-]+$")
	// secretPart matches the parts of a header's value that neither quoting nor percent-encoding changes.
	secretPart = regexp.MustCompile(`[A-Za-z0-9]{4,}`)
)

// addHeaders adds the headers that v lists. It refuses invalid names itself, because net/http's error would quote them.
func (s *settings) addHeaders(v variable) error {
	headers, err := v.pairs()
	if err != nil {
		return err
	}
	var parts []string
	for name, value := range headers {
		if !headerName.MatchString(name) {
			return fmt.Errorf("%s has an invalid header name: write each header as name=value", v.name)
		}
		s.headers.Set(name, value)
		if strings.Trim(value, "=") == "" { // a base64 key without a name was split at its padding
			value = name
		}
		parts = append(parts, secretPart.FindAllString(value, -1)...)
	}
	if len(parts) > 0 {
		s.secrets = regexp.MustCompile("(?i)" + strings.Join(parts, "|"))
		s.secrets.Longest()
	}
	return nil
}

// maskHeaders masks the headers' values in a text from the collector, which may quote the request.
func (s *settings) maskHeaders(text string) string {
	if s.secrets == nil {
		return text
	}
	return s.secrets.ReplaceAllLiteralString(text, config.Masked)
}
