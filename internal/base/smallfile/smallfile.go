// Package smallfile reads the files that settings name: configuration, secrets, tokens, certificates and keystores.
package smallfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
)

// Limit is the size of the largest such file, in bytes.
const Limit = 1 << 20

// ErrTooLarge is the cause of the error for a file above Limit.
var ErrTooLarge = errors.New("the file is larger than 1 MiB")

// Read is os.ReadFile with a size limit. It counts the bytes that it reads, because pipes and devices report no size.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	data, err := io.ReadAll(io.LimitReader(f, Limit+1))
	if len(data) > Limit {
		return nil, &fs.PathError{Op: "read", Path: path, Err: ErrTooLarge}
	}
	return data, err
}
