package fetch

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"

	"software.sslmate.com/src/go-pkcs12"
)

// oldestJava is the oldest major version that runs Kafka 4.
const oldestJava = 17

// Java returns the java program of the machine if it is recent enough, and otherwise conda-forge's.
func (c *Cache) Java(ctx context.Context) (string, error) {
	java, missing := installedJava(ctx)
	if missing == nil {
		return java, nil
	}
	dir, err := c.condaJava(ctx, missing)
	return filepath.Join(dir, "bin", "java"), err
}

// mavenCommand returns a command for the machine's Maven, or for conda-forge's if the machine lacks Maven or Java.
func (c *Cache) mavenCommand(ctx context.Context) (*exec.Cmd, error) {
	mvn, missing := exec.LookPath("mvn")
	if missing == nil {
		_, missing = installedJava(ctx)
	}
	if missing == nil {
		return exec.CommandContext(ctx, mvn), nil
	}
	dir, err := c.condaJava(ctx, missing)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, filepath.Join(dir, "bin", "mvn"))
	cmd.Env = append(os.Environ(), "JAVA_HOME="+filepath.Join(dir, "lib", "jvm"))
	// This JDK has its own list of authorities, which lacks that of a company's mirror.
	if file := os.Getenv("SSL_CERT_FILE"); file != "" {
		store, err := c.trustStore(ctx, file)
		if err != nil {
			return nil, fmt.Errorf("pass SSL_CERT_FILE to Maven: %w", err)
		}
		cmd.Args = append(cmd.Args, "-Djavax.net.ssl.trustStore="+store)
	}
	return cmd, nil
}

// condaJava returns the folder with conda-forge's JDK and Maven. missing is the reason why they are needed.
func (c *Cache) condaJava(ctx context.Context, missing error) (string, error) {
	version := strconv.Itoa(oldestJava)
	dir, err := c.conda(ctx, "conda-java-"+version, "openjdk="+version, "maven=3.9")
	if err != nil {
		return "", fmt.Errorf("%w; fetch a JDK and Maven: %w", missing, err)
	}
	return dir, nil
}

// installedJava returns the java program in JAVA_HOME or on PATH. It runs the program, because macOS has a stub.
func installedJava(ctx context.Context) (string, error) {
	name := "java"
	if home := os.Getenv("JAVA_HOME"); home != "" {
		name = filepath.Join(home, "bin", "java")
	}
	java, err := exec.LookPath(name)
	if err != nil {
		return "", err
	}
	major, err := JavaMajor(ctx, java)
	if err != nil {
		return "", err
	}
	if major < oldestJava {
		return "", fmt.Errorf("%s is not Java %d or later", java, oldestJava)
	}
	return java, nil
}

var javaVersion = regexp.MustCompile(`version "(\d+)`)

// JavaMajor returns the major version of a java program.
func JavaMajor(ctx context.Context, java string) (int, error) {
	out, err := exec.CommandContext(ctx, java, "-version").CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("run %s: %w", java, err)
	}
	match := javaVersion.FindSubmatch(out)
	if match == nil {
		return 0, fmt.Errorf("%s prints no version: %s", java, out)
	}
	return strconv.Atoi(string(match[1]))
}

// trustStore returns a Java trust store with the certificates of a PEM file.
func (c *Cache) trustStore(ctx context.Context, file string) (string, error) {
	const name = "trust.p12"
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	dir, err := c.Once(ctx, "java-trust-"+Key(text), func(dir string) error {
		var entries []pkcs12.TrustStoreEntry
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			// Go's own TLS also skips the certificates of this file that it cannot parse.
			if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
				entries = append(entries, pkcs12.TrustStoreEntry{Cert: cert, FriendlyName: strconv.Itoa(len(entries))})
			}
		}
		store, err := pkcs12.Passwordless.EncodeTrustStoreEntries(entries, "")
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(dir, name), store, 0o644)
	})
	return filepath.Join(dir, name), err
}
