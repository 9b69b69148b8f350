package smallfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestReadDecodesText(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		saved, want string
		err         error
	}{
		"empty":              {"", "", nil},
		"UTF-8":              {"é\uFFFD\r\n", "é\uFFFD\r\n", nil},
		"UTF-8 with a mark":  {"\ufeffé", "é", nil},
		"UTF-16LE":           {"\xff\xfe\xe9\x00\x3d\xd8\x00\xde", "é\U0001F600", nil},
		"UTF-16BE":           {"\xfe\xff\x00\xe9", "é", nil},
		"Latin-1":            {"\xe9", "\xe9", nil},
		"Latin-1 after mark": {"\ufeff\xe9", "\xe9", nil},
		"keystore":           {"\xfe\xed\xfe\xed\x00\xff", "\xfe\xed\xfe\xed\x00\xff", nil},
		"appended newline":   {"\xff\xfea\x00\n", "", ErrEncoding},
		"half a pair":        {"\xff\xfe\x3d\xd8a\x00", "", ErrEncoding},
	} {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(test.saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := Read(path); string(got) != test.want || !errors.Is(err, test.err) {
			t.Errorf("%s: got %q, %v, want %q, %v", name, got, err, test.want, test.err)
		}
	}
}
