package kindred

import (
	"context"
	"testing"

	"google.golang.org/grpc/connectivity"
)

func TestStreamChannelsCloseWhenIdleOrWithTheClient(t *testing.T) {
	c := dialNodes(t, []*fakeNode{startWatchNode(t, 1000)})
	pool := &c.endpoints.all[0].watches
	pool.idleTimeout = 0
	for range streamsPerChannel {
		holdWatch(t.Context(), t, c)
	}
	ctx, cancel := context.WithCancel(t.Context())
	holdWatch(ctx, t, c)
	pool.mu.Lock()
	full, extra := pool.channels[0].conn, pool.channels[1].conn
	pool.mu.Unlock()

	cancel()
	waitUntil(t, "the idle channel closes", func() bool { return extra.GetState() == connectivity.Shutdown })
	if state := full.GetState(); state != connectivity.Ready {
		t.Errorf("the channel in use is %v", state)
	}
	if err := c.Close(); err != nil || full.GetState() != connectivity.Shutdown {
		t.Errorf("after Close: %v, %v", full.GetState(), err)
	}
}
