// Package smallfile reads the files that settings name: configuration, secrets, tokens, certificates and keystores.
package smallfile

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Limit is the size of the largest such file, in bytes.
const Limit = 1 << 20

// ErrTooLarge is the cause of the error for a file above Limit.
var ErrTooLarge = errors.New("the file is larger than 1 MiB")

// ErrEncoding is the cause of the error for a file that is not in the encoding of its byte order mark.
var ErrEncoding = errors.New("the file has a UTF-16 byte order mark, but is not valid UTF-16; save it as UTF-8")

// Read returns a file's content. Text with a byte order mark, as Windows writes it, is returned as UTF-8 without the
// mark. Any other file is returned unchanged, and so are keystores and DER files, which never begin with a mark.
// Read counts the bytes against Limit while it reads them, because pipes and devices report no size.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	data, err := io.ReadAll(io.LimitReader(f, Limit+1))
	if err != nil {
		return nil, err
	}
	if len(data) > Limit {
		return nil, &fs.PathError{Op: "read", Path: path, Err: ErrTooLarge}
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	// The decoder replaces invalid input with U+FFFD, which would silently change a password or a name.
	replacement := []byte("\uFFFD")
	if err != nil || bytes.Count(text, replacement) > bytes.Count(data, replacement) {
		return nil, &fs.PathError{Op: "read", Path: path, Err: ErrEncoding}
	}
	return text, nil
}
