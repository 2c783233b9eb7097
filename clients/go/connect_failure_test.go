package kindred

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"regexp"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// certificateOf returns a self-signed certificate for a node at 127.0.0.1, modified by change.
func certificateOf(t *testing.T, change func(*x509.Certificate)) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		NotBefore:    time.Now().Add(-time.Hour),
		NotAfter:     time.Now().Add(time.Hour),
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	change(template)
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

func TestCertificateErrorsAreExplained(t *testing.T) {
	tests := map[string]struct {
		change    func(*x509.Certificate)
		untrusted bool
		want      string
	}{
		"expired": {
			change: func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) },
			want:   `has expired, or its CA has expired \(current time .* is after`,
		},
		"not yet valid": {
			change: func(c *x509.Certificate) { c.NotBefore = time.Now().Add(10 * time.Minute) },
			want:   `is not valid yet, .*: compare the clocks \(current time .* is before`,
		},
		"wrong host": {
			change: func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.IPv4(10, 0, 0, 1)} },
			want:   `is for another host: .* \(certificate is valid for 10.0.0.1, not 127.0.0.1\)`,
		},
		"client certificate": {
			change: func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} },
			want:   `was issued for another purpose`,
		},
		"untrusted CA": {
			change:    func(*x509.Certificate) {},
			untrusted: true,
			want:      `is signed by an untrusted certificate authority`,
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			shown := certificateOf(t, test.change)
			n := startNode(t, func(n *fakeNode) {
				n.serverOptions = []grpc.ServerOption{grpc.Creds(credentials.NewServerTLSFromCert(&shown))}
			})
			trusted := x509.NewCertPool()
			if !test.untrusted {
				trusted.AddCert(shown.Leaf)
			}
			// The certificate error must take precedence over the node that is down, whichever is tried last.
			addresses := []string{"127.0.0.1:1", n.address}
			wantConnectFailure(t, addresses, WithTLS(&tls.Config{RootCAs: trusted}), n.address+": the certificate of the node "+test.want)
		})
	}
}

func TestTLSOnPlaintextPortIsExplained(t *testing.T) {
	n := startNode(t, func(*fakeNode) {})
	wantConnectFailure(t, []string{n.address}, WithTLS(&tls.Config{}), n.address+": the port uses plaintext")
	wantConnectFailure(t, []string{"127.0.0.1:1"}, WithTLS(&tls.Config{}), "127.0.0.1:1: connection refused$")
}

func wantConnectFailure(t *testing.T, addresses []string, secured Option, want string) {
	t.Helper()
	c, err := NewClient(addresses, WithTimeout(testTimeout), secured)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, err = c.Put(t.Context(), "", "k", Value{})
	e := asError(t, err)
	if e.Outcome != OutcomeNotApplied || !regexp.MustCompile("^no connection to "+want).MatchString(e.Message) {
		t.Errorf("%v: %s", e.Outcome, e.Message)
	}
}
