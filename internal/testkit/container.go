package testkit

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"os/exec"
	"strings"
)

// startContainer runs the program in ./container until the suite closes, and returns its server's address.
func startContainer(args ...string) (string, error) {
	cmd := exec.Command("go", append([]string{"run", "-tags=containers", module + "internal/testkit/container"}, args...)...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return "", err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return "", err
	}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	stop := func() error {
		if err := errors.Join(stdin.Close(), cmd.Wait()); err != nil {
			return fmt.Errorf("run %s in a container: %w: %s", args[0], err, strings.TrimSpace(stderr.String()))
		}
		return nil
	}
	address, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		return "", cmp.Or(stop(), err)
	}
	suite.onClose(stop)
	return strings.TrimSpace(address), nil
}
