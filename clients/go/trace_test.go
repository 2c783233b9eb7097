package kindred

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

type spanKey struct{}

func inSpan(t *testing.T, parent, state string) context.Context {
	return context.WithValue(t.Context(), spanKey{}, traceContext{parent, state})
}

var withSpans = WithTraceContext(func(ctx context.Context) (string, string) {
	span, _ := ctx.Value(spanKey{}).(traceContext)
	return span.parent, span.state
})

// A tracedNode records the trace headers of every RPC.
type tracedNode struct {
	batchingNode
	headers chan string
}

func startTracedNode(t *testing.T, configure func(*fakeNode)) *tracedNode {
	n := &tracedNode{headers: make(chan string, 100)}
	record := func(ctx context.Context) {
		md, _ := metadata.FromIncomingContext(ctx)
		n.headers <- strings.Join(append(md.Get("traceparent"), md.Get("tracestate")...), " ")
	}
	startNode(t, func(f *fakeNode) {
		n.fakeNode, f.onPipeline = f, n.serve
		f.serverOptions = []grpc.ServerOption{
			grpc.UnaryInterceptor(func(ctx context.Context, r any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
				record(ctx)
				return next(ctx, r)
			}),
			grpc.StreamInterceptor(func(s any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
				record(stream.Context())
				return next(s, stream)
			}),
		}
		configure(f)
	})
	return n
}

func (n *tracedNode) expectHeaders(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for len(n.headers) > 0 {
		got = append(got, <-n.headers)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got headers %q, want %q", got, want)
	}
}

func TestTraceContextIsSentInHeaders(t *testing.T) {
	n := startTracedNode(t, func(f *fakeNode) {
		f.onScan = func(_ *kindredv1.ScanRequest, stream grpc.ServerStreamingServer[kindredv1.ScanResponse]) error {
			return stream.Send(&kindredv1.ScanResponse{Done: true})
		}
	})
	c := dialNodes(t, []*fakeNode{n.fakeNode}, withSpans)
	mustPut(inSpan(t, "put", "a=1"), t, c, "k", 1)
	mustPut(t.Context(), t, c, "k", 1)
	mustPut(metadata.AppendToOutgoingContext(inSpan(t, "new", ""), "traceparent", "old", "tracestate", "old"), t, c, "k", 1)
	for _, err := range NewBucket[string](c, "b").List(inSpan(t, "scan", "a=2"), "") {
		t.Fatal("unexpected row or error:", err)
	}
	n.expectHeaders(t, "put a=1", "", "new", "scan a=2")
}

func TestBatchedAndPipelinedOperationsKeepTheirTraceContexts(t *testing.T) {
	n := startTracedNode(t, func(*fakeNode) {})
	c, _ := busyClient(t, n.fakeNode, withSpans)
	p := c.Pipeline()
	var callers sync.WaitGroup
	for i := range 10 {
		key := strconv.Itoa(i)
		ctx := inSpan(t, key, "a="+key)
		callers.Add(1)
		go func() {
			defer callers.Done()
			if _, err := c.Put(ctx, "b", key, Value{}); err != nil {
				t.Error(err)
			}
		}()
		p.Put(ctx, "b", key, Value{})
	}
	callers.Wait()
	p.Close()
	if len(n.batched()) != 20 {
		t.Errorf("got %d operations on streams, want 20", len(n.batched()))
	}
	for _, op := range n.batched() {
		if key := string(op.GetPut().GetKey().GetKey()); op.GetTraceparent() != key || op.GetTracestate() != "a="+key {
			t.Errorf("wrong trace context in %v", op)
		}
	}
	for len(n.headers) > 0 {
		if headers := <-n.headers; headers != "" {
			t.Errorf("a stream has the headers %q", headers)
		}
	}
	// The node rejects this key on a stream, so the call falls back to a unary RPC.
	mustPut(inSpan(t, "alone", ""), t, c, "expired", 1)
	n.expectHeaders(t, "alone")
}

func TestRetriesSendTheSameTraceContext(t *testing.T) {
	n := startTracedNode(t, func(f *fakeNode) {
		f.onPut = script[*kindredv1.PutRequest](t,
			fails[*kindredv1.PutResponse](failing(codes.Unavailable, notApplied(ReasonNodeDraining))),
			returns(new(kindredv1.PutResponse)))
	})
	var calls atomic.Int64
	c := dialNodes(t, []*fakeNode{n.fakeNode}, WithTraceContext(func(context.Context) (string, string) {
		return strconv.FormatInt(calls.Add(1), 10), ""
	}))
	mustPut(t.Context(), t, c, "k", 1)
	n.expectHeaders(t, "1", "1")
}

func TestInvalidTraceValuesAreDropped(t *testing.T) {
	n := startTracedNode(t, func(*fakeNode) {})
	c := dialNodes(t, []*fakeNode{n.fakeNode}, withSpans)
	for _, invalid := range []string{"", "a\nb", "é", "\xff", strings.Repeat("x", 513)} {
		mustPut(inSpan(t, invalid, "a=1"), t, c, "k", 1)
		mustPut(inSpan(t, "valid", invalid), t, c, "k", 1)
		n.expectHeaders(t, "", "valid")
	}
}
