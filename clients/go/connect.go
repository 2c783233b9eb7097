package kindred

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const defaultPort = "7400"

// Connect is like [NewClient], but takes the endpoints as one string in any of these forms:
//
//	kindred://a:7400,b:7400     plaintext, or TLS if you pass WithTLS
//	kindreds://a:7400,b:7400    TLS with the system's CAs, unless you pass WithTLS
//	a:7400,b:7400               the same as kindred://
//
// In a URL, the port defaults to 7400, and the query ?region=eu&failover=us,ap sets [WithRegion] and [WithFailover]. Write
// IPv6 addresses in brackets.
func Connect(url string, opts ...Option) (*Client, error) {
	url, inURL := cutRegions(url)
	opts = append(inURL, opts...)
	addresses, secure, err := parseURL(url)
	if err != nil {
		return nil, invalidArgument(operation{name: "connect"}, "url", err.Error())
	}
	if secure {
		opts = append(slices.Clip(opts), func(o *options) { o.tls = cmp.Or(o.tls, new(tls.Config)) })
	}
	return NewClient(addresses, opts...)
}

var regionQuery = regexp.MustCompile(`^(.*://.*)\?((?:region|failover)=[\w.,-]+(?:&(?:region|failover)=[\w.,-]+)?)\s*$`)

// cutRegions removes a query that sets only the region and the failover list, and returns the equivalent options.
func cutRegions(url string) (string, []Option) {
	found := regionQuery.FindStringSubmatch(url)
	if found == nil {
		return url, nil
	}
	values := make(map[string][]string)
	for parameter := range strings.SplitSeq(found[2], "&") {
		name, value, _ := strings.Cut(parameter, "=")
		values[name] = append(values[name], strings.Split(value, ",")...)
	}
	return found[1], []Option{WithRegion(strings.Join(values["region"], ",")), WithFailover(values["failover"]...)}
}

// parseURL parses the argument of Connect. Its errors never quote user info or a query, which may contain a secret.
func parseURL(url string) (addresses []string, secure bool, err error) {
	const forms = "use kindred://host:port,host:port, or kindreds:// for TLS"
	if strings.Contains(url, "@") {
		return nil, false, errors.New("must not contain user info; pass an access token with WithToken or KINDRED_TOKEN")
	}
	list := strings.TrimSpace(url)
	scheme, rest, isURL := strings.Cut(list, "://")
	if isURL {
		if secure = strings.EqualFold(scheme, "kindreds"); !secure && !strings.EqualFold(scheme, "kindred") {
			return nil, false, fmt.Errorf("unsupported scheme; %s", forms)
		}
		list = strings.TrimSuffix(rest, "/")
	}
	if strings.ContainsAny(list, "/?#") {
		return nil, false, fmt.Errorf("must not contain a path, query or fragment, except ?region=eu&failover=us; %s", forms)
	}
	for entry := range strings.SplitSeq(list, ",") {
		entry = strings.TrimSpace(entry)
		address := entry
		if isURL && (!strings.Contains(entry, ":") || strings.HasSuffix(entry, "]")) {
			address += ":" + defaultPort
		}
		if !isAddress(address) {
			return nil, false, fmt.Errorf("endpoint %q must be host:port, such as 127.0.0.1:7400 or [::1]:7400", entry)
		}
		addresses = append(addresses, address)
	}
	return addresses, secure, nil
}

var hostname = regexp.MustCompile(`^[\w.-]+$`)

func isAddress(address string) bool {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
		return false
	}
	if strings.HasPrefix(address, "[") {
		ip, err := netip.ParseAddr(host)
		return err == nil && ip.Is6()
	}
	return hostname.MatchString(host)
}

var connectionString = regexp.MustCompile(`^kindreds?://|^[^/]*,[^/]*$`)

// isConnectionString reports whether an endpoint is meant for Connect. Other gRPC targets, such as "dns:///a:7400", are
// valid endpoints.
func isConnectionString(endpoint string) bool { return connectionString.MatchString(endpoint) }
