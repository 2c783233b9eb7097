package kindred

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// startWatchNode starts a node that allows 100 streams per connection, like a real node, and watchesMax watches.
func startWatchNode(t *testing.T, watchesMax int32) *fakeNode {
	var watches atomic.Int32
	return startNode(t, func(n *fakeNode) {
		n.serverOptions = []grpc.ServerOption{grpc.MaxConcurrentStreams(100)}
		n.onWatch = func(_ *kindredv1.WatchRequest, stream watchStream) error {
			if watches.Add(1) > watchesMax {
				return failing(codes.ResourceExhausted, notApplied(ReasonNodeOverloaded))
			}
			err := stream.Send(&kindredv1.WatchResponse{Synced: true})
			<-stream.Context().Done()
			return err
		}
	})
}

// holdWatch returns when a watch has started. The watch stays open until ctx is done.
func holdWatch(ctx context.Context, t *testing.T, c *Client) {
	t.Helper()
	started := make(chan error, 1)
	go func() {
		var first sync.Once
		for _, err := range c.Watch("").All(ctx) {
			first.Do(func() { started <- err })
		}
	}()
	select {
	case err := <-started:
		if err != nil {
			t.Fatal(err)
		}
	case <-time.After(testTimeout):
		t.Fatal("the watch did not start")
	}
}

func TestWatchesDoNotBlockOtherCalls(t *testing.T) {
	c := dialNodes(t, []*fakeNode{startWatchNode(t, 1000)})
	for range 200 {
		holdWatch(t.Context(), t, c)
	}
	if _, err := c.Get(t.Context(), "", "k"); err != nil {
		t.Fatal(err)
	}
}

func TestWatchesSpreadEvenlyBetweenOtherCalls(t *testing.T) {
	nodes := []*fakeNode{startWatchNode(t, 1000), startWatchNode(t, 1000)}
	c := dialNodes(t, nodes)
	for range 10 {
		holdWatch(t.Context(), t, c)
		if _, err := c.Get(t.Context(), "", "k"); err != nil {
			t.Fatal(err)
		}
	}
	if got := len(requests[*kindredv1.WatchRequest](nodes[0])); got != 5 {
		t.Errorf("the first node got %d of 10 watches", got)
	}
}

func TestClientsWithOneWatchEachUseAllNodes(t *testing.T) {
	nodes := []*fakeNode{startWatchNode(t, 1000), startWatchNode(t, 1000)}
	for range 40 {
		holdWatch(t.Context(), t, dialNodes(t, nodes))
	}
	if got := len(requests[*kindredv1.WatchRequest](nodes[0])); got == 0 || got == 40 {
		t.Errorf("the first node got %d of 40 watches", got)
	}
}

func TestWatchMovesAwayFromFullNode(t *testing.T) {
	nodes := []*fakeNode{startWatchNode(t, 1), startWatchNode(t, 1000)}
	c := dialNodes(t, nodes)
	for range 6 {
		holdWatch(t.Context(), t, c)
	}
	if got := len(requests[*kindredv1.WatchRequest](nodes[1])); got != 5 {
		t.Errorf("the node with room got %d watches, want 5", got)
	}
}

func TestBatchWriteIsSentWithoutIteration(t *testing.T) {
	n := startNode(t, func(n *fakeNode) {
		n.onBatchWrite = func(_ *kindredv1.BatchWriteRequest, stream grpc.ServerStreamingServer[kindredv1.BatchWriteResponse]) error {
			return stream.Send(new(kindredv1.BatchWriteResponse))
		}
	})
	dialNodes(t, []*fakeNode{n}).BatchWrite(t.Context(), []Mutation{NewPut("", "a", Value{})})
	if got := len(requests[*kindredv1.BatchWriteRequest](n)); got != 1 {
		t.Errorf("the node got %d batches", got)
	}
}

func TestUpdateWritesTheExpiryThatItRead(t *testing.T) {
	// expiring sets each version's expiration time in seconds. Zero means never.
	expiring := func(r *kindredv1.GetResponse, seconds ...int64) *kindredv1.GetResponse {
		for i, s := range seconds {
			if s != 0 {
				r.Versions[i].ExpireTime = &timestamppb.Timestamp{Seconds: s}
			}
		}
		return r
	}
	linearizable, withDeletion := expiring(found("c", "a"), 7), expiring(conflict("c", "a", "b"), 7, 0)
	linearizable.Revision, withDeletion.Versions[1].Body = new(uint64(1)), nil
	for name, test := range map[string]struct {
		read *kindredv1.GetResponse
		want int64 // Zero means keep_expiry, or the bucket's default for an absent key.
	}{
		"one value":         {expiring(found("c", "a"), 7), 7},
		"siblings":          {expiring(conflict("c", "a", "b", "c"), 7, 9, 8), 9},
		"with a deletion":   {withDeletion, 7},
		"one never expires": {expiring(conflict("c", "a", "b"), 7, 0), 0},
		"linearizable":      {linearizable, 0},
		"absent":            {absent("c"), 0},
	} {
		// These times have passed by the client's clock, so the update checks afterward that the key still exists.
		n := startNode(t, func(n *fakeNode) { n.onGet = script[*kindredv1.GetRequest](t, returns(test.read), returns(test.read)) })
		c := dialNodes(t, []*fakeNode{n})
		if _, err := c.Update(t.Context(), "", "k", appending("x", new(int)), ResolvedBy(joining), Expiring(WithKeptExpiry())); err != nil {
			t.Fatal(err)
		}
		put := requests[*kindredv1.PutRequest](n)[0]
		if put.GetExpireTime().GetSeconds() != test.want || put.GetKeepExpiry() != (test.want == 0 && name != "absent") || !put.GetInheritsExpiry() {
			t.Errorf("%s: got %v", name, put)
		}
	}

	// The write that merges siblings after a race must also send the time.
	n := startNode(t, func(n *fakeNode) {
		n.onGet = script[*kindredv1.GetRequest](t, returns(absent("c1")), returns(expiring(conflict("c3", "x", "y"), 7, 9)))
		n.onPut = script[*kindredv1.PutRequest](t, held("c2", 2), held("c4", 1))
	})
	if _, err := dialNodes(t, []*fakeNode{n}).Update(t.Context(), "", "k", appending("x", new(int)), ResolvedBy(joining)); err != nil {
		t.Fatal(err)
	}
	if put := requests[*kindredv1.PutRequest](n)[1]; put.GetExpireTime().GetSeconds() != 9 {
		t.Errorf("merge: got %v", put)
	}
}

func TestContextFromAnotherLanguage(t *testing.T) {
	var c CausalContext
	if err := c.UnmarshalText([]byte("-_8")); err != nil || string(c.Bytes()) != "\xfb\xff" {
		t.Errorf("got %x, %v", c.Bytes(), err)
	}
}

func TestHTTPPortIsExplained(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	// Like a node's HTTP port, this server responds to the HTTP/2 preface in HTTP/1.1.
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			io.WriteString(conn, "HTTP/1.1 400 Bad Request\r\n\r\n")
			io.Copy(io.Discard, conn)
			conn.Close()
		}
	}()
	address := listener.Addr().String()
	wantConnectFailure(t, []string{address}, WithAttempts(4), address+": .*HTTP port")
}

func TestProxySizeLimitIsExplained(t *testing.T) {
	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "too large", http.StatusRequestEntityTooLarge)
	}))
	proxy.Config.Protocols = new(http.Protocols)
	proxy.Config.Protocols.SetUnencryptedHTTP2(true)
	proxy.Start()
	defer proxy.Close()
	pipeline := dialNodes(t, []*fakeNode{{address: proxy.Listener.Addr().String()}}).Pipeline()
	defer pipeline.Close()
	_, err := pipeline.Put(t.Context(), "", "k", Value{}).Result()
	if e, ok := errors.AsType[*Error](err); !ok || !strings.Contains(e.Message, "client_max_body_size") {
		t.Errorf("got %v", err)
	}
}
