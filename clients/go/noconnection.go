package kindred

import (
	"regexp"
	"strings"
)

// A noConnection explains why an endpoint is unreachable. It replaces the raw error from gRPC, Go or the operating
// system.
type noConnection struct {
	text string
	// mistake is true if the failure will persist until a certificate, a clock or the client's options are fixed.
	mistake bool
}

// A meaning maps a library's error text to an explanation. The pattern's first capture group, if any, is appended to
// the explanation.
type meaning struct {
	words *regexp.Regexp
	noConnection
}

const nodeCertificate = "the certificate of the node "

var meanings = []meaning{
	{
		regexp.MustCompile("first record does not look like a TLS handshake"),
		noConnection{"the port speaks plain text, and not TLS: remove WithTLS, or enable TLS on the node", true},
	},
	{
		regexp.MustCompile("signed by unknown authority|certificate is not trusted"),
		noConnection{nodeCertificate + "is signed by an authority that is not trusted here: add the cluster's CA certificate to RootCAs", true},
	},
	{
		regexp.MustCompile("expired or is not yet valid: (current time .* is after .*)"),
		noConnection{nodeCertificate + "has expired, or its authority has", true},
	},
	{
		regexp.MustCompile("expired or is not yet valid: (current time .* is before .*)"),
		noConnection{nodeCertificate + "is not valid yet, or its authority is not: compare the clocks", true},
	},
	{
		regexp.MustCompile("x509: (certificate is valid for .*|certificate is not valid for .*|cannot validate certificate for .*)"),
		noConnection{nodeCertificate + "is for another host: use a hostname that the certificate lists", true},
	},
	{
		regexp.MustCompile("incompatible key usage"),
		noConnection{nodeCertificate + "was made for another use, such as client authentication", true},
	},
	{regexp.MustCompile("connection refused"), noConnection{"connection refused", false}},
	{regexp.MustCompile("no such host|produced zero addresses"), noConnection{"the hostname cannot be resolved", false}},
}

// noConnectionWords matches the gRPC errors for a call that could not connect.
var noConnectionWords = regexp.MustCompile(`(?s)^(?:last connection error: )?connection error: desc = "(?:transport: )?(.*)"$|^(name resolver error: .*)$`)

// noConnectionOf parses a gRPC error message. It returns nil if the error is not a failure to connect.
func noConnectionOf(message string) *noConnection {
	found := noConnectionWords.FindStringSubmatch(message)
	if found == nil {
		return nil
	}
	words := found[1] + found[2]
	for _, m := range meanings {
		if more := m.words.FindStringSubmatch(words); more != nil {
			known := m.noConnection
			if len(more) > 1 {
				known.text += " (" + more[1] + ")"
			}
			return &known
		}
	}
	return &noConnection{text: strings.TrimPrefix(words, "authentication handshake failed: ")}
}
