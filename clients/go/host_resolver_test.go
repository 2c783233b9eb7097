package kindred

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
)

func TestClientFollowsAChangedName(t *testing.T) {
	_, port, _ := net.SplitHostPort(startNode(t, func(*fakeNode) {}).address)
	var lookups atomic.Int32
	original := lookupHost
	t.Cleanup(func() { lookupHost = original })
	// The name first has an address at which nothing listens, then none, and then the node's.
	lookupHost = func(_ context.Context, host string) ([]string, error) {
		switch lookups.Add(1) {
		case 1:
			return []string{"::1"}, nil
		case 2:
			return nil, &net.DNSError{Name: host, IsNotFound: true}
		default:
			return []string{"127.0.0.1"}, nil
		}
	}
	dialNodes(t, []*fakeNode{{address: "localhost:" + port}})
	if got := lookups.Load(); got < 3 {
		t.Errorf("the client connected after %d lookups", got)
	}
}
