package kindred

import (
	"regexp"
	"strings"
)

// A connectFailure explains why an endpoint is unreachable. It replaces the raw error from gRPC, Go or the operating
// system.
type connectFailure struct {
	text string
	// misconfigured is true if the failure will persist until a certificate, a clock or the client's options are fixed.
	misconfigured bool
}

// A knownFailure maps a library's error text to an explanation. The pattern's first capture group, if any, is appended
// to the explanation.
type knownFailure struct {
	pattern *regexp.Regexp
	connectFailure
}

const nodeCertificate = "the certificate of the node "

var knownFailures = []knownFailure{
	{
		regexp.MustCompile("first record does not look like a TLS handshake"),
		connectFailure{"the port uses plaintext instead of TLS: use a kindred:// URL without WithTLS or KINDRED_CA, or enable TLS on the node", true},
	},
	{
		regexp.MustCompile("signed by unknown authority|certificate is not trusted"),
		connectFailure{nodeCertificate + "is signed by an untrusted certificate authority: add the cluster's CA certificate to RootCAs", true},
	},
	{
		regexp.MustCompile("expired or is not yet valid: (current time .* is after .*)"),
		connectFailure{nodeCertificate + "has expired, or its CA has expired", true},
	},
	{
		regexp.MustCompile("expired or is not yet valid: (current time .* is before .*)"),
		connectFailure{nodeCertificate + "is not valid yet, or its CA is not valid yet: compare the clocks", true},
	},
	{
		regexp.MustCompile("x509: (certificate is valid for .*|certificate is not valid for .*|cannot validate certificate for .*)"),
		connectFailure{nodeCertificate + "is for another host: use a hostname that the certificate lists", true},
	},
	{
		regexp.MustCompile("incompatible key usage"),
		connectFailure{nodeCertificate + "was issued for another purpose, such as client authentication", true},
	},
	{
		regexp.MustCompile("looked like an HTTP/1.1 header|missing selected ALPN property|no application protocol"),
		connectFailure{"the port doesn't serve gRPC and may be the node's HTTP port: use its client port, 7400 by default", true},
	},
	{regexp.MustCompile("connection refused"), connectFailure{"connection refused", false}},
	{regexp.MustCompile("no such host|produced zero addresses"), connectFailure{"the hostname cannot be resolved", false}},
}

// connectFailurePattern matches the gRPC errors for a call that could not connect.
var connectFailurePattern = regexp.MustCompile(`(?s)^(?:last connection error: )?connection error: desc = "(?:transport: )?(.*)"$|^(name resolver error: .*)$`)

// parseConnectFailure parses a gRPC error message. It returns nil if the error is not a failure to connect.
func parseConnectFailure(message string) *connectFailure {
	found := connectFailurePattern.FindStringSubmatch(message)
	if found == nil {
		return nil
	}
	raw := found[1] + found[2]
	for _, m := range knownFailures {
		if more := m.pattern.FindStringSubmatch(raw); more != nil {
			known := m.connectFailure
			if len(more) > 1 {
				known.text += " (" + more[1] + ")"
			}
			return &known
		}
	}
	return &connectFailure{text: strings.TrimPrefix(raw, "authentication handshake failed: ")}
}
