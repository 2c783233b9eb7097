package kindred

import (
	"math"
	"testing"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

func TestEndpointsRoundRobin(t *testing.T) {
	nodes := []*fakeNode{
		startNode(t, func(*fakeNode) {}), startNode(t, func(*fakeNode) {}), startNode(t, func(*fakeNode) {}),
	}
	c := dialNodes(t, nodes)
	for range 30 {
		if _, err := c.Get(t.Context(), "", "k"); err != nil {
			t.Fatal(err)
		}
	}
	for i, n := range nodes {
		if got := len(requests[*kindredv1.GetRequest](n)); got != 10 {
			t.Errorf("node %d got %d of 30 requests, want 10", i, got)
		}
	}
}

// On a 32-bit platform (GOARCH=386), this test fails if the round-robin index can become negative.
func TestRoundRobinCounterOverflow(t *testing.T) {
	c := dialNodes(t, []*fakeNode{startNode(t, func(*fakeNode) {}), startNode(t, func(*fakeNode) {})})
	for _, cursor := range []uint32{math.MaxInt32 - 1, math.MaxUint32 - 1} {
		c.endpoints.cursor.Store(cursor)
		for range 4 {
			if c.endpoints.next(nil) == nil {
				t.Error("no endpoint")
			}
		}
	}
}

func TestFailedEndpointIsSkippedUntilItRecovers(t *testing.T) {
	nodes := []*fakeNode{startNode(t, func(*fakeNode) {}), startNode(t, func(*fakeNode) {})}
	c := dialNodes(t, nodes)
	nodes[0].server.Stop()
	waitUntil(t, "the client notices the disconnect", func() bool { return !c.endpoints.all[0].usable() })
	for range 10 {
		if _, err := c.Get(t.Context(), "", "k"); err != nil {
			t.Fatal(err)
		}
	}
	if got := len(requests[*kindredv1.GetRequest](nodes[1])); got != 10 {
		t.Errorf("the other node got %d of 10 requests", got)
	}

	nodes[0].listen(t, nodes[0].address)
	waitUntil(t, "the client reconnects", c.endpoints.all[0].usable)
	for range 10 {
		if _, err := c.Get(t.Context(), "", "k"); err != nil {
			t.Fatal(err)
		}
	}
	if got := len(requests[*kindredv1.GetRequest](nodes[0])); got != 5 {
		t.Errorf("the restarted node got %d of 10 requests, want 5", got)
	}
}

// A node stays ejected for a while after its restart, so the node that drains next can be the only one that isn't.
func TestRetryPrefersSlowEndpointToFailedOne(t *testing.T) {
	c := dialNodes(t, []*fakeNode{startNode(t, func(*fakeNode) {}), startNode(t, func(*fakeNode) {})})
	draining, restarted := c.endpoints.all[0], c.endpoints.all[1]
	waitUntil(t, "the client connects", func() bool { return draining.usable() && restarted.usable() })
	restarted.health.ejected.Store(true)
	if c.route(new(operation), draining) != draining {
		t.Error("the retry went to a silent endpoint")
	}
	restarted.health.busy.Store(true)
	if c.route(new(operation), draining) != restarted {
		t.Error("the retry went to the endpoint that had just failed")
	}
	if c.route(new(operation), nil) != draining {
		t.Error("a first attempt went to an ejected endpoint")
	}
}

func TestNewClientRejectsInvalidArguments(t *testing.T) {
	tests := map[string]func() (*Client, error){
		"no endpoints":         func() (*Client, error) { return NewClient(nil) },
		"zero timeout":         func() (*Client, error) { return NewClient([]string{"h:1"}, WithTimeout(0)) },
		"zero attempts":        func() (*Client, error) { return NewClient([]string{"h:1"}, WithAttempts(0)) },
		"zero update attempts": func() (*Client, error) { return NewClient([]string{"h:1"}, WithUpdateAttempts(0)) },
		"token without TLS":    func() (*Client, error) { return NewClient([]string{"h:1"}, WithToken("secret")) },
		"list as one endpoint": func() (*Client, error) { return NewClient([]string{"a:1,b:2"}) },
		"URL as an endpoint":   func() (*Client, error) { return NewClient([]string{"kindred://a:1"}) },
		"malformed endpoint":   func() (*Client, error) { return NewClient([]string{"dns://%zz/h"}) },
	}
	for name, open := range tests {
		if c, err := open(); err == nil {
			c.Close()
			t.Errorf("%s: got no error", name)
		}
	}
}
