package connectorconfig

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

// reference is Kafka Connect's ${provider:path:key}, as its ConfigTransformer
// finds it. ${routedByValue} has no colon and is none.
var reference = regexp.MustCompile(`\$\{([^}]*?):(([^}]*?):)?([^}]*?)\}`)

// The classes of Kafka's own providers.
const (
	providerPackage   = "org.apache.kafka.common.config.provider."
	providerEnv       = providerPackage + "EnvVarConfigProvider"
	providerFile      = providerPackage + "FileConfigProvider"
	providerDirectory = providerPackage + "DirectoryConfigProvider"
)

// providers are the names that are used where no worker file declares others.
var providers = map[string]string{
	"env": providerEnv, "file": providerFile,
	"dir": providerDirectory, "directory": providerDirectory,
}

// providerDefault is our own: a variable, or what stands after it.
const providerDefault = "variable"

// likeVariable is no name of a config provider. What is behind its colon is meant as a default, and can be a password.
var likeVariable = regexp.MustCompile(`^[A-Z][A-Z0-9_]*$|(?i)pas+w|pwd`)

// resolver replaces references.
type resolver struct {
	env       map[string]string
	readFile  func(string) ([]byte, error)
	providers map[string]string // name to class
}

// resolve replaces the references of one value. secret says that one of them
// names something secret.
func (r *resolver) resolve(value string) (resolved string, secret bool, err error) {
	resolved = reference.ReplaceAllStringFunc(value, func(text string) string {
		m := reference.FindStringSubmatch(text)
		provider, path, key := m[1], m[3], m[4]
		name, class := key, r.providers[provider]
		switch {
		case class == "" && likeVariable.MatchString(provider):
			name, text = provider, "${"+provider+":…}"
		case path != "" && (class == providerEnv || provider == providerDefault):
			name, text = path, "${"+provider+":"+path+":…}"
		}
		secret = secret || isSecretName(name)
		v, e := r.one(provider, path, key)
		if e != nil && err == nil {
			err = fmt.Errorf("%s: %w", text, e)
		}
		return v
	})
	if err != nil {
		return value, secret, err
	}
	return resolved, secret, nil
}

func (r *resolver) one(provider, path, key string) (string, error) {
	if v, ok := r.env[path]; provider == providerDefault && ok {
		return v, nil
	} else if provider == providerDefault && path != "" {
		return key, nil
	}
	class := r.providers[provider]
	switch class {
	case providerEnv:
		if path != "" {
			return "", &Error{Text: "${env:…} accepts only a variable name", Fix: problem.Plain("use ${env:NAME}")}
		}
		v, ok := r.env[key]
		if !ok {
			return "", unsetVariable(fmt.Sprintf("environment variable %s is not set", key), key)
		}
		return v, nil
	case providerFile:
		return r.fromFile(path, key)
	case providerDirectory:
		return r.fromDirectory(path, key)
	}
	// Vault, Kubernetes, AWS and others: a variable takes the place of each secret.
	name := variableName(provider + "_" + path + "_" + key)
	if v, ok := r.env[name]; ok {
		return v, nil
	}
	if class == "" && likeVariable.MatchString(provider) {
		return "", &Error{
			Text: "Kafka Connect does not substitute variables with a default value", Fix: problem.Plain("use ${env:" + provider + "}; if it is a config provider, pass the worker's file with --worker"),
		}
	}
	what := fmt.Sprintf("unknown config provider %q", provider)
	if class != "" {
		what = fmt.Sprintf("config provider %q is of class %s, which walpost does not support", provider, class)
	}
	return "", unsetVariable(what, name)
}

// variableName makes the name of a variable of any text.
func variableName(text string) string {
	return strings.Trim(separators.ReplaceAllString(strings.ToUpper(text), "_"), "_")
}

var separators = regexp.MustCompile(`[^A-Z0-9]+`)

func (r *resolver) fromFile(path, key string) (string, error) {
	if path == "" {
		return "", &Error{
			Text: "the reference specifies no key in the file",
			Fix:  problem.Plain("use ${file:path:key}, because Kafka Connect requires the key; for a file that contains only the value, use ${dir:folder:name}"),
		}
	}
	data, err := r.readFile(path)
	if err != nil {
		return "", &Error{Text: err.Error(), Fix: problem.Plain("make the file readable where walpost runs")}
	}
	// This provider reads UTF-8, other than Connect itself.
	pairs, err := readProperties(path, data, false)
	if err != nil {
		return "", err
	}
	for i := len(pairs) - 1; i >= 0; i-- {
		if pairs[i].key == key {
			return pairs[i].value, nil
		}
	}
	return "", &Error{Text: fmt.Sprintf("%s has no key %q", path, key), Fix: problem.Plain("add the key to the file, or refer to an existing key")}
}

func (r *resolver) fromDirectory(path, key string) (string, error) {
	if key == "" || strings.ContainsAny(key, `/\`) || key == ".." || key == "." {
		return "", &Error{Text: fmt.Sprintf("%q is not the name of a file in a directory", key), Fix: problem.Plain("use ${dir:path:name}")}
	}
	data, err := r.readFile(strings.TrimSuffix(path, "/") + "/" + key)
	if err != nil {
		return "", &Error{Text: err.Error(), Fix: problem.Plain("make the file readable where walpost runs")}
	}
	return string(data), nil
}
