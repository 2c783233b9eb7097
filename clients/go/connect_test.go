package kindred

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

func TestParseURL(t *testing.T) {
	for url, want := range map[string]string{
		"kindred://a:1,b:2":      "a:1 b:2",
		"kindred://a , [::1]/":   "a:7400 [::1]:7400",
		"kindreds://a.b,[::1]:9": "a.b:7400 [::1]:9",
		" a:1, b:2 ":             "a:1 b:2",
	} {
		got, secure, err := parseURL(url)
		if err != nil || strings.Join(got, " ") != want || secure != strings.HasPrefix(url, "kindreds:") {
			t.Errorf("%q: got %q, %v, %v", url, got, secure, err)
		}
	}
	for _, url := range []string{
		"", "a", "a:1,", "kindred://", "kindred://a:0", "kindred://a:65536", "kindred://a:", "kindred://::1", "kindred://[a]",
		"kindred://a b", "http://a:1", "kindred://a/b", "kindred://a?token=secret", "kindred://ann:secret@a", "ann:secret@a:1",
	} {
		if _, err := Connect(url); !errors.Is(err, ErrInvalidRequest) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v", url, err)
		}
	}
}

func TestSecureURLUsesTLS(t *testing.T) {
	c, err := Connect("kindreds://"+startNode(t, func(*fakeNode) {}).address, WithTimeout(testTimeout), WithTLS(nil))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Get(t.Context(), "", "k"); !strings.Contains(asError(t, err).Message, "plaintext") {
		t.Errorf("got %v", err)
	}
}

// setEnv sets the given variables, without their KINDRED_ prefix, and clears the others.
func setEnv(t *testing.T, values map[string]string) {
	for _, name := range []string{"ENDPOINT", "CLUSTER", "CA", "CERT", "KEY", "TOKEN"} {
		t.Setenv("KINDRED_"+name, values[name])
	}
}

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestFromEnvUsesCertificatesAndRotatedToken(t *testing.T) {
	certificate := certificateOf(t, func(*x509.Certificate) {})
	// The node returns the caller's token as the value.
	n := startNode(t, func(n *fakeNode) {
		config := &tls.Config{Certificates: []tls.Certificate{certificate}, ClientAuth: tls.RequireAnyClientCert}
		n.serverOptions = []grpc.ServerOption{grpc.Creds(credentials.NewTLS(config))}
		n.onGet = func(ctx context.Context, _ *kindredv1.GetRequest) (*kindredv1.GetResponse, error) {
			return found("c", metadata.ValueFromIncomingContext(ctx, "authorization")[0]), nil
		}
	})
	key, err := x509.MarshalPKCS8PrivateKey(certificate.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	writePEM := func(kind string, der []byte) string {
		return writeFile(t, filepath.Join(dir, kind), byteOrderMark+string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
	}
	cert, token := writePEM("CERTIFICATE", certificate.Certificate[0]), writeFile(t, filepath.Join(dir, "token"), byteOrderMark+"first\r\n")
	setEnv(t, map[string]string{
		"ENDPOINT": "kindred://" + n.address, "CA": cert, "CERT": cert, "KEY": writePEM("PRIVATE KEY", key), "TOKEN": "@" + token,
	})
	connect := func(opts ...Option) *Client {
		c, err := FromEnv(append(opts, WithTimeout(testTimeout))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	wantToken := func(c *Client, want string) {
		t.Helper()
		result, err := c.Get(t.Context(), "", "k")
		if err != nil || string(result.(*Found).Value.Data) != "Bearer "+want {
			t.Errorf("want token %q, got %+v, %v", want, result, err)
		}
	}
	c := connect()
	wantToken(c, "first")
	writeFile(t, token, "")
	wantToken(c, "first")
	wantToken(connect(WithToken("explicit")), "explicit")
	writeFile(t, token, "second")
	wantToken(c, "second")
}

func TestFromEnvNamesTheInvalidVariable(t *testing.T) {
	text := writeFile(t, filepath.Join(t.TempDir(), "text"), "two words")
	for want, values := range map[string]map[string]string{
		"KINDRED_CLUSTER is set":          {"CLUSTER": "production"},
		"KINDRED_ENDPOINT: unsupported":   {"ENDPOINT": "http://a:1"},
		"contains no PEM certificates":    {"CA": text},
		"KINDRED_CA: open":                {"CA": text + ".missing"},
		"must be set together":            {"CERT": text},
		"KINDRED_TOKEN: the token must":   {"TOKEN": "@" + text},
		"to read the token from it, use ": {"TOKEN": text},
		"requires TLS":                    {"TOKEN": "secret"},
	} {
		setEnv(t, values)
		if _, err := FromEnv(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", values, err, want)
		}
	}
}

func TestFromEnvNeverQuotesAPrivateKey(t *testing.T) {
	file := writeFile(t, filepath.Join(t.TempDir(), "cert"), "text")
	for _, name := range []string{"CA", "CERT", "KEY"} {
		values := map[string]string{"CERT": file, "KEY": file}
		values[name] = "-----BEGIN PRIVATE KEY-----\nsecret"
		setEnv(t, values)
		if _, err := FromEnv(); err == nil || strings.Contains(err.Error(), "secret") || !strings.Contains(err.Error(), name+" must be the path") {
			t.Errorf("KINDRED_%s: got %v", name, err)
		}
	}
}

func TestContextText(t *testing.T) {
	original := NewCausalContext([]byte{0xfb, 0xff})
	for _, text := range []string{original.Text(), original.String()} {
		if c, err := ParseCausalContext(text); err != nil || c.Text() != "-_8" {
			t.Errorf("%q: got %v, %v", text, c, err)
		}
	}
	for _, text := range []string{"", "[object Object]"} {
		if _, err := ParseCausalContext(text); err == nil {
			t.Errorf("accepted %q", text)
		}
	}
}
