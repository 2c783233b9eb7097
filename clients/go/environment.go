package kindred

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// FromEnv is like [Connect], but reads the same environment variables as the kindred command:
//
//	KINDRED_ENDPOINT            a URL or host:port list; the default is 127.0.0.1:7400
//	KINDRED_CA                  a file of CA certificates, or "system"; enables TLS
//	KINDRED_CERT, KINDRED_KEY   the files with the client's certificate and private key; enable TLS
//	KINDRED_TOKEN               an access token, or @FILE to read it from a file whenever the file changes
//
// It also reads KINDRED_REGION and KINDRED_FAILOVER, a comma-separated list. See [WithRegion] and [WithFailover].
//
// An empty variable counts as unset. [WithTLS] overrides all three TLS variables, and [WithToken] overrides
// KINDRED_TOKEN. FromEnv doesn't read clusters.yaml, so it fails if KINDRED_CLUSTER is set and KINDRED_ENDPOINT is not.
func FromEnv(opts ...Option) (*Client, error) {
	invalid := func(err error) error { return invalidArgument(operation{name: "connect"}, "environment", err.Error()) }
	url := os.Getenv("KINDRED_ENDPOINT")
	if url == "" && os.Getenv("KINDRED_CLUSTER") != "" {
		return nil, invalid(errors.New("KINDRED_CLUSTER is set, but only the kindred command reads clusters.yaml; set KINDRED_ENDPOINT"))
	}
	url = cmp.Or(url, "127.0.0.1:"+defaultPort)
	hosts, _ := cutRegions(url)
	if _, _, err := parseURL(hosts); err != nil {
		return nil, invalid(fmt.Errorf("KINDRED_ENDPOINT: %w", err))
	}
	var explicit options
	for _, opt := range opts {
		opt(&explicit)
	}
	var implicit []Option
	if region := os.Getenv("KINDRED_REGION"); region != "" {
		implicit = append(implicit, WithRegion(region))
	}
	if list := os.Getenv("KINDRED_FAILOVER"); list != "" {
		implicit = append(implicit, WithFailover(strings.Split(strings.ReplaceAll(list, " ", ""), ",")...))
	}
	if explicit.tls == nil {
		config, err := tlsFromEnv()
		if err != nil {
			return nil, invalid(err)
		}
		implicit = append(implicit, WithTLS(config))
	}
	if value := os.Getenv("KINDRED_TOKEN"); value != "" && explicit.token == nil {
		source, err := tokenSource(value)
		if err != nil {
			return nil, invalid(fmt.Errorf("KINDRED_TOKEN: %w", err))
		}
		implicit = append(implicit, WithTokenSource(source))
	}
	return Connect(url, append(implicit, opts...)...)
}

// tlsFromEnv returns nil if no TLS variable is set.
func tlsFromEnv() (*tls.Config, error) {
	ca, cert, key := os.Getenv("KINDRED_CA"), os.Getenv("KINDRED_CERT"), os.Getenv("KINDRED_KEY")
	if ca+cert+key == "" {
		return nil, nil
	}
	if (cert == "") != (key == "") {
		return nil, errors.New("KINDRED_CERT and KINDRED_KEY must be set together")
	}
	// The error for a missing file would quote the text, which may be a private key.
	for _, name := range []string{"KINDRED_CA", "KINDRED_CERT", "KINDRED_KEY"} {
		if strings.Contains(os.Getenv(name), "-----BEGIN") {
			return nil, fmt.Errorf("%s must be the path of a file, but it contains PEM text", name)
		}
	}
	config := new(tls.Config)
	if ca != "" && ca != "system" {
		pem, err := readText(ca)
		if err != nil {
			return nil, fmt.Errorf("KINDRED_CA: %w", err)
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("KINDRED_CA: %s contains no PEM certificates", ca)
		}
	}
	if cert != "" {
		certPEM, certErr := readText(cert)
		keyPEM, keyErr := readText(key)
		pair, err := tls.X509KeyPair(certPEM, keyPEM)
		if err := cmp.Or(certErr, keyErr, err); err != nil {
			return nil, fmt.Errorf("KINDRED_CERT and KINDRED_KEY: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// tokenSource parses the value of KINDRED_TOKEN.
func tokenSource(value string) (func() string, error) {
	path, isFile := strings.CutPrefix(value, "@")
	if !isFile {
		if _, err := os.Stat(value); err == nil {
			return nil, fmt.Errorf("%s is a file; to read the token from it, use @%[1]s", value)
		}
		token, err := validToken([]byte(value), nil)
		return func() string { return token }, err
	}
	path = expandHome(path)
	last, statErr := os.Stat(path)
	token, err := validToken(readText(path))
	if err := cmp.Or(statErr, err); err != nil {
		return nil, err
	}
	var mu sync.Mutex
	return func() string {
		mu.Lock()
		defer mu.Unlock()
		// The file may be briefly missing or empty while it is rotated, so keep the previous token in that case. The
		// node rejects that token if it has expired. A pipe can be read only once.
		now, err := os.Stat(path)
		if err != nil || !now.Mode().IsRegular() || os.SameFile(now, last) && now.ModTime().Equal(last.ModTime()) && now.Size() == last.Size() {
			return token
		}
		if renewed, err := validToken(readText(path)); err == nil {
			token, last = renewed, now
		}
		return token
	}, nil
}

// validToken checks the result of reading a token.
func validToken(text []byte, err error) (string, error) {
	token := strings.TrimSpace(strings.TrimPrefix(string(text), byteOrderMark))
	switch {
	case err != nil:
		return "", err
	case token == "":
		return "", errors.New("the token is empty")
	case strings.ContainsFunc(token, func(r rune) bool { return r < '!' || r > '~' }):
		return "", errors.New("the token must be one line of printable ASCII without spaces")
	}
	return token, nil
}

const byteOrderMark = "\uFEFF"

func readText(path string) ([]byte, error) {
	text, err := os.ReadFile(expandHome(path))
	return bytes.TrimPrefix(text, []byte(byteOrderMark)), err
}

// expandHome expands a leading "~/". If the home directory is unknown, opening the unchanged path reports the error.
func expandHome(path string) string {
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		if home, err := os.UserHomeDir(); err == nil {
			return filepath.Join(home, rest)
		}
	}
	return path
}
