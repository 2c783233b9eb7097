package kindred

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A fakeNode is a local server that returns scripted responses and records its requests.
type fakeNode struct {
	kindredv1.UnimplementedKeyValueServiceServer
	kindredv1.UnimplementedTopologyServiceServer
	kindredv1.UnimplementedWatchServiceServer
	kindredv1.UnimplementedProbeServiceServer

	address       string
	server        *grpc.Server
	serverOptions []grpc.ServerOption
	// identity is zero for a node that doesn't serve probes.
	identity uint64

	// Each handler serves one RPC. A nil handler returns an empty response.
	onGet        func(context.Context, *kindredv1.GetRequest) (*kindredv1.GetResponse, error)
	onPut        func(context.Context, *kindredv1.PutRequest) (*kindredv1.PutResponse, error)
	onDelete     func(context.Context, *kindredv1.DeleteRequest) (*kindredv1.DeleteResponse, error)
	onTouch      func(context.Context, *kindredv1.TouchRequest) (*kindredv1.TouchResponse, error)
	onUpdate     func(context.Context, *kindredv1.UpdateRequest) (*kindredv1.UpdateResponse, error)
	onBatchGet   func(*kindredv1.BatchGetRequest, grpc.ServerStreamingServer[kindredv1.BatchGetResponse]) error
	onBatchWrite func(*kindredv1.BatchWriteRequest, grpc.ServerStreamingServer[kindredv1.BatchWriteResponse]) error
	onPipeline   func(grpc.BidiStreamingServer[kindredv1.PipelineRequest, kindredv1.PipelineResponse]) error
	onScan       func(*kindredv1.ScanRequest, grpc.ServerStreamingServer[kindredv1.ScanResponse]) error
	onWatch      func(*kindredv1.WatchRequest, grpc.ServerStreamingServer[kindredv1.WatchResponse]) error
	onTopology   func() *kindredv1.RegionStatus
	onPlacement  func(*kindredv1.GetPlacementRequest) (*kindredv1.GetPlacementResponse, error)

	mu  sync.Mutex
	got []proto.Message
}

func startNode(t testing.TB, configure func(*fakeNode)) *fakeNode {
	t.Helper()
	n := new(fakeNode)
	configure(n)
	n.listen(t, "127.0.0.1:0")
	return n
}

func (n *fakeNode) listen(t testing.TB, address string) {
	t.Helper()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	n.address = listener.Addr().String()
	n.server = grpc.NewServer(n.serverOptions...)
	kindredv1.RegisterKeyValueServiceServer(n.server, n)
	kindredv1.RegisterTopologyServiceServer(n.server, n)
	kindredv1.RegisterWatchServiceServer(n.server, n)
	if n.identity != 0 {
		kindredv1.RegisterProbeServiceServer(n.server, n)
	}
	server := n.server
	go server.Serve(listener)
	t.Cleanup(server.Stop)
}

// requests returns the requests of type T that the node received, in order.
func requests[T proto.Message](n *fakeNode) []T {
	n.mu.Lock()
	defer n.mu.Unlock()
	var all []T
	for _, message := range n.got {
		if request, ok := message.(T); ok {
			all = append(all, request)
		}
	}
	return all
}

func (n *fakeNode) record(m proto.Message) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.got = append(n.got, m)
}

func (n *fakeNode) Get(ctx context.Context, r *kindredv1.GetRequest) (*kindredv1.GetResponse, error) {
	n.record(r)
	if n.onGet == nil {
		return absent("context"), nil
	}
	return n.onGet(ctx, r)
}

func (n *fakeNode) Put(ctx context.Context, r *kindredv1.PutRequest) (*kindredv1.PutResponse, error) {
	n.record(r)
	if n.onPut == nil {
		return &kindredv1.PutResponse{Context: []byte("context"), VersionsHeld: 1}, nil
	}
	return n.onPut(ctx, r)
}

func (n *fakeNode) Delete(ctx context.Context, r *kindredv1.DeleteRequest) (*kindredv1.DeleteResponse, error) {
	n.record(r)
	if n.onDelete == nil {
		return &kindredv1.DeleteResponse{Context: []byte("context"), VersionsHeld: 1}, nil
	}
	return n.onDelete(ctx, r)
}

func (n *fakeNode) Touch(ctx context.Context, r *kindredv1.TouchRequest) (*kindredv1.TouchResponse, error) {
	n.record(r)
	return n.onTouch(ctx, r)
}

func (n *fakeNode) Update(ctx context.Context, r *kindredv1.UpdateRequest) (*kindredv1.UpdateResponse, error) {
	n.record(r)
	return n.onUpdate(ctx, r)
}

func (n *fakeNode) BatchGet(r *kindredv1.BatchGetRequest, stream grpc.ServerStreamingServer[kindredv1.BatchGetResponse]) error {
	n.record(r)
	return n.onBatchGet(r, stream)
}

func (n *fakeNode) BatchWrite(r *kindredv1.BatchWriteRequest, stream grpc.ServerStreamingServer[kindredv1.BatchWriteResponse]) error {
	n.record(r)
	return n.onBatchWrite(r, stream)
}

func (n *fakeNode) Pipeline(stream grpc.BidiStreamingServer[kindredv1.PipelineRequest, kindredv1.PipelineResponse]) error {
	if n.onPipeline == nil {
		return n.UnimplementedKeyValueServiceServer.Pipeline(stream)
	}
	return n.onPipeline(stream)
}

func (n *fakeNode) Scan(r *kindredv1.ScanRequest, stream grpc.ServerStreamingServer[kindredv1.ScanResponse]) error {
	n.record(r)
	return n.onScan(r, stream)
}

func (n *fakeNode) Watch(r *kindredv1.WatchRequest, stream grpc.ServerStreamingServer[kindredv1.WatchResponse]) error {
	n.record(r)
	return n.onWatch(r, stream)
}

func (n *fakeNode) GetPlacement(_ context.Context, r *kindredv1.GetPlacementRequest) (*kindredv1.GetPlacementResponse, error) {
	n.record(r)
	if n.onPlacement == nil {
		return nil, status.Error(codes.Unimplemented, "no placement")
	}
	return n.onPlacement(r)
}

func (n *fakeNode) Probe(context.Context, *kindredv1.ProbeRequest) (*kindredv1.ProbeResponse, error) {
	return &kindredv1.ProbeResponse{Identity: &n.identity}, nil
}

// testTimeout is the client timeout for tests that don't exercise timeouts. It is long to tolerate busy machines.
const testTimeout = time.Minute

// shortTimeout is for tests that wait for the timeout to expire. It leaves a busy machine time to send a request first.
const shortTimeout = 3 * time.Second

// dialNodes returns a client that is connected to all of the nodes.
func dialNodes(t testing.TB, nodes []*fakeNode, opts ...Option) *Client {
	t.Helper()
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, n.address)
	}
	c, err := NewClient(addresses, append([]Option{WithTimeout(testTimeout)}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	for _, e := range c.endpoints.all {
		waitUntil(t, "connected to "+e.address, e.usable)
	}
	return c
}

func waitUntil(t testing.TB, what string, holds func() bool) {
	t.Helper()
	deadline := time.Now().Add(testTimeout)
	for !holds() {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting until:", what)
		}
		time.Sleep(time.Millisecond)
	}
}

// failing returns a gRPC error with an ErrorDetail, like those that the server returns.
func failing(code codes.Code, detail *kindredv1.ErrorDetail) error {
	st, err := status.New(code, "injected failure").WithDetails(detail)
	if err != nil {
		panic(err)
	}
	return st.Err()
}

func notApplied(reason Reason) *kindredv1.ErrorDetail {
	return &kindredv1.ErrorDetail{
		Reason:       kindredv1.ErrorReason(reason),
		WriteOutcome: kindredv1.WriteOutcome_WRITE_OUTCOME_NOT_APPLIED,
		SafeToRetry:  true,
	}
}

func unknown(reason Reason) *kindredv1.ErrorDetail {
	detail := notApplied(reason)
	detail.WriteOutcome = kindredv1.WriteOutcome_WRITE_OUTCOME_UNKNOWN
	return detail
}

func absent(causal string) *kindredv1.GetResponse {
	return &kindredv1.GetResponse{State: kindredv1.GetResponse_STATE_ABSENT, Context: []byte(causal)}
}

func found(causal, data string) *kindredv1.GetResponse {
	return &kindredv1.GetResponse{
		State:    kindredv1.GetResponse_STATE_FOUND,
		Versions: []*kindredv1.Version{versionOf(1, data)},
		Context:  []byte(causal),
	}
}

func merged(value *kindredv1.MergedValue) *kindredv1.GetResponse {
	return &kindredv1.GetResponse{
		State:    kindredv1.GetResponse_STATE_FOUND,
		Versions: []*kindredv1.Version{{Body: &kindredv1.Version_Merged{Merged: value}}},
		Context:  []byte("merged"),
	}
}

func conflict(causal string, data ...string) *kindredv1.GetResponse {
	r := &kindredv1.GetResponse{State: kindredv1.GetResponse_STATE_CONFLICT, Context: []byte(causal)}
	for i, d := range data {
		r.Versions = append(r.Versions, versionOf(uint64(i+1), d))
	}
	return r
}

func versionOf(counter uint64, data string) *kindredv1.Version {
	return &kindredv1.Version{
		Body: &kindredv1.Version_Value{Value: &kindredv1.Value{Data: []byte(data)}},
		Dot:  &kindredv1.Dot{Replica: 1, Epoch: 1, Counter: counter},
	}
}

// script returns a handler that returns each response once, in order. Any further request fails the test.
func script[Request, Response any](t *testing.T, responses ...func() (Response, error)) func(context.Context, Request) (Response, error) {
	var mu sync.Mutex
	next := 0
	return func(context.Context, Request) (Response, error) {
		mu.Lock()
		defer mu.Unlock()
		if next == len(responses) {
			var none Response
			t.Error("unexpected extra request")
			return none, status.Error(codes.FailedPrecondition, "no scripted responses left")
		}
		next++
		return responses[next-1]()
	}
}

func returns[Response any](response Response) func() (Response, error) {
	return func() (Response, error) { return response, nil }
}

func fails[Response any](err error) func() (Response, error) {
	return func() (none Response, _ error) { return none, err }
}

func (n *fakeNode) GetTopology(context.Context, *kindredv1.GetTopologyRequest) (*kindredv1.GetTopologyResponse, error) {
	if n.onTopology == nil {
		return new(kindredv1.GetTopologyResponse), nil
	}
	topology := &kindredv1.Topology{Nodes: []*kindredv1.Node{{Datacenter: "us"}, {Datacenter: "eu"}, {Datacenter: "us"}}}
	return &kindredv1.GetTopologyResponse{Topology: topology, RegionStatus: n.onTopology()}, nil
}
