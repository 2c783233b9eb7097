package kindred

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// A batchingNode records the operations on its streams. The key selects the response: "hang" gets none, "reject" fails,
// "large" returns a large value, "break" and "drain" end the stream, "empty" and "mismatch" return invalid results, and
// any other key is returned as the context.
type batchingNode struct {
	*fakeNode
	streamsOpen, streamBytesMax atomic.Int64
}

func startBatchingNode(t *testing.T) *batchingNode {
	n := new(batchingNode)
	n.fakeNode = startNode(t, func(f *fakeNode) { f.onPipeline = n.serve })
	return n
}

func (n *batchingNode) serve(stream pipelineStream) error {
	n.streamsOpen.Add(1)
	defer n.streamsOpen.Add(-1)
	hung := false
	for bytes := int64(0); ; {
		request, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			if hung {
				<-stream.Context().Done()
			}
			return nil
		}
		if err != nil {
			return err
		}
		if bytes += int64(proto.Size(request)); bytes > n.streamBytesMax.Load() {
			n.streamBytesMax.Store(bytes)
		}
		response := new(kindredv1.PipelineResponse)
		for _, op := range request.GetOperations() {
			n.record(op)
			key := string(op.GetGet().GetKey().GetKey()) + string(op.GetPut().GetKey().GetKey())
			result := &kindredv1.OperationResult{Id: op.GetId()}
			switch {
			case key == "hang":
				hung = true
				continue
			case key == "break":
				return status.Error(codes.ResourceExhausted, "about another call")
			case key == "drain":
				return failing(codes.Unavailable, notApplied(ReasonNodeDraining))
			case key == "reject":
				result.Status = &kindredv1.ItemStatus{Code: int32(codes.AlreadyExists), Detail: notApplied(ReasonKeyExists)}
			case key == "expired":
				result.Status = &kindredv1.ItemStatus{Code: int32(codes.Unauthenticated), Detail: notApplied(ReasonUnspecified)}
			case key == "empty":
			case key == "mismatch":
				result.Result = &kindredv1.OperationResult_Touch{Touch: new(kindredv1.TouchResponse)}
			case key == "large":
				result.Result = &kindredv1.OperationResult_Get{Get: found(key, strings.Repeat("x", batchedResponseBytesMax))}
			case op.GetGet() != nil:
				result.Result = &kindredv1.OperationResult_Get{Get: absent(key)}
			default:
				result.Result = &kindredv1.OperationResult_Put{Put: &kindredv1.PutResponse{Context: []byte(key)}}
			}
			response.Results = append(response.Results, result)
		}
		if err := stream.Send(response); err != nil {
			return err
		}
	}
}

func (n *batchingNode) batched() []*kindredv1.Operation {
	return requests[*kindredv1.Operation](n.fakeNode)
}

// busyClient returns a client that behaves as if other calls were in flight, so it batches every call that it can.
// The batcher's clock moves only when the test calls advance.
func busyClient(t *testing.T, n *fakeNode, opts ...Option) (*Client, *batcher) {
	c := dialNodes(t, []*fakeNode{n}, opts...)
	b := c.endpoints.all[0].batcher
	start := time.Now()
	b.now = func() time.Time { return start }
	c.endpoints.inFlight.Add(batchingCallsMin)
	b.probe()
	return c, b
}

// advance moves a batcher's clock forward. No call may be starting concurrently.
func (b *batcher) advance(d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.now().Add(d)
	b.now = func() time.Time { return now }
}

func mustPut(ctx context.Context, t *testing.T, c *Client, key string, size int, opts ...PutOption) {
	t.Helper()
	if _, err := c.Put(ctx, "b", key, Value{Data: make([]byte, size)}, opts...); err != nil {
		t.Fatal(err)
	}
}

func TestBatchingLeavesLoneCallsUnary(t *testing.T) {
	n := startBatchingNode(t)
	c := dialNodes(t, []*fakeNode{n.fakeNode})
	c.endpoints.all[0].batcher.probe()
	for range 20 {
		mustPut(t.Context(), t, c, "k", 1)
	}
	if got := len(requests[*kindredv1.PutRequest](n.fakeNode)); got != 20 {
		t.Errorf("%d of 20 puts were unary", got)
	}
}

func TestBatchingGivesConcurrentCallsTheirOwnResults(t *testing.T) {
	n := startBatchingNode(t)
	n.onGet = func(_ context.Context, r *kindredv1.GetRequest) (*kindredv1.GetResponse, error) {
		return absent(string(r.GetKey().GetKey())), nil
	}
	c := dialNodes(t, []*fakeNode{n.fakeNode})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	var callers sync.WaitGroup
	for caller := range 32 {
		callers.Go(func() {
			for i := 0; len(n.batched()) < 500; i++ {
				key := fmt.Sprint(caller, "/", i)
				if result, err := c.Get(ctx, "b", key); err != nil || string(result.CausalContext().token) != key {
					t.Errorf("get %s returned %v, %v", key, result, err)
					return
				}
			}
		})
	}
	callers.Wait()
	waitUntil(t, "the idle streams end", func() bool { return n.streamsOpen.Load() == 0 })
}

func TestBatchingKeepsDeadlinesCancellationAndErrorsPerCall(t *testing.T) {
	n := startBatchingNode(t)
	c, _ := busyClient(t, n.fakeNode)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout/2)
	defer cancel()
	hung := make(chan error)
	go func() {
		_, err := c.Put(ctx, "b", "hang", Value{})
		hung <- err
	}()
	waitUntil(t, "the slow put arrives", func() bool { return len(n.batched()) == 1 })
	if timeout := n.batched()[0].GetTimeout().AsDuration(); timeout <= 0 || timeout > testTimeout/2 {
		t.Errorf("the operation's timeout is %v", timeout)
	}
	_, err := c.Put(t.Context(), "b", "reject", Value{})
	if e, ok := errors.AsType[*Error](err); !ok || e.Reason != ReasonKeyExists || e.Outcome != OutcomeNotApplied || e.Attempts != 1 {
		t.Errorf("the rejected put returned %v", err)
	}
	cancel()
	if err := <-hung; !errors.Is(err, context.Canceled) || !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("the canceled put returned %v", err)
	}
	mustPut(t.Context(), t, c, "k", 1)
	if got := len(n.batched()); got != 3 {
		t.Errorf("%d of 3 puts were batched", got)
	}
}

func TestBatchingFallsBackToUnaryCalls(t *testing.T) {
	for key, mayBeApplied := range map[string]bool{"break": true, "drain": false, "expired": false} {
		t.Run(key, func(t *testing.T) {
			n := startBatchingNode(t)
			// A call that wasn't executed must not use up an attempt.
			attempts := map[bool]int{true: 2, false: 1}[mayBeApplied]
			c, b := busyClient(t, n.fakeNode, WithBatching(true), WithAttempts(attempts))
			mustPut(t.Context(), t, c, key, 1)
			first := n.batched()[0].GetPut().GetOptions()
			second := requests[*kindredv1.PutRequest](n.fakeNode)[0].GetOptions()
			if string(first.GetRequestId()) != string(second.GetRequestId()) || second.GetRetry() != mayBeApplied {
				t.Errorf("the batched put had options %v, and the unary put had %v", first, second)
			}
			b.mu.Lock()
			defer b.mu.Unlock()
			if b.verified != (key == "expired") || b.pending != 0 {
				t.Errorf("verified = %v, pending = %d", b.verified, b.pending)
			}
		})
	}
}

func TestBatchingRequiresAnEndpointThatServesStreams(t *testing.T) {
	c, _ := busyClient(t, startNode(t, func(*fakeNode) {}), WithBatching(true), WithAttempts(1))
	mustPut(t.Context(), t, c, "k", 1)
}

func TestBatchingSendsSomeCallsAlone(t *testing.T) {
	n := startBatchingNode(t)
	c, b := busyClient(t, n.fakeNode)
	mustPut(metadata.AppendToOutgoingContext(t.Context(), "traceparent", "1"), t, c, "metadata", 1)
	mustPut(t.Context(), t, c, "large value", batchedRequestBytesMax)
	mustPut(t.Context(), t, c, "undecodable time", 1, WithExpireTime(time.Unix(1<<60, 0)))
	for _, key := range []string{"large", "after a large response"} {
		if _, err := c.Get(t.Context(), "b", key); err != nil {
			t.Fatal(err)
		}
	}
	if got := n.batched(); len(got) != 1 || got[0].GetGet() == nil {
		t.Errorf("only the first get should be batched, but got %v", got)
	}
	b.advance(batchingPause)
	if _, err := c.Get(t.Context(), "b", "after the pause"); err != nil || len(n.batched()) != 2 {
		t.Errorf("the get after the pause was not batched, or failed with %v", err)
	}
}

func TestBatchingDoesNotQueueCallsBehindSlowOnes(t *testing.T) {
	n := startBatchingNode(t)
	c, _ := busyClient(t, n.fakeNode)
	var slow sync.WaitGroup
	for range batchedCallsMax {
		slow.Go(func() {
			if _, err := c.Get(t.Context(), "b", "hang"); !errors.Is(err, ErrClosed) {
				t.Errorf("a get on a closed client returned %v", err)
			}
		})
	}
	waitUntil(t, "the slow gets arrive", func() bool { return len(n.batched()) == batchedCallsMax })
	mustPut(t.Context(), t, c, "k", 1)
	if len(requests[*kindredv1.PutRequest](n.fakeNode)) != 1 {
		t.Error("the put was not unary")
	}
	c.Close()
	slow.Wait()
}

func TestBatchingStaysBelowTheBodyLimitOfNginx(t *testing.T) {
	n := startBatchingNode(t)
	c, _ := busyClient(t, n.fakeNode)
	const puts = 400
	for range puts {
		mustPut(t.Context(), t, c, "k", 4000)
	}
	if got, bytes := len(n.batched()), n.streamBytesMax.Load(); got != puts || bytes < 500_000 || bytes > 600_000 {
		t.Errorf("%d of %d puts were batched, and the largest stream had %d bytes", got, puts, bytes)
	}
}

func TestBatchingNeverSendsACallWithAnotherToken(t *testing.T) {
	n := startBatchingNode(t)
	_, b := busyClient(t, n.fakeNode)
	b.stream = &callStream{group: &b.streamGroup, token: "old", openedAt: b.now()}
	if b.submit(t.Context(), new(kindredv1.Operation)) != nil {
		t.Error("the call was added to a stream with another token")
	}
}

func TestBatchingDefaults(t *testing.T) {
	custom := WithDialOptions(grpc.WithUserAgent("custom"))
	for name, c := range map[string]struct {
		opts []Option
		want bool
	}{
		"default":      {nil, true},
		"turned off":   {[]Option{WithBatching(false)}, false},
		"dial options": {[]Option{custom}, false},
		"no retries":   {[]Option{WithAttempts(1)}, false},
		"forced on":    {[]Option{WithBatching(true), custom}, true},
	} {
		client := dialNodes(t, []*fakeNode{startNode(t, func(*fakeNode) {})}, c.opts...)
		if got := client.endpoints.all[0].batcher != nil; got != c.want {
			t.Errorf("%s: batching = %v", name, got)
		}
	}
}

func TestBusyClientBatchesTheFirstCallsToAnEndpoint(t *testing.T) {
	busy, idle := startBatchingNode(t), startBatchingNode(t)
	c := dialNodes(t, []*fakeNode{busy.fakeNode, idle.fakeNode}, WithoutDirectRouting())
	for _, e := range c.endpoints.all {
		e.batcher.probe()
	}
	c.endpoints.inFlight.Add(batchingCallsMin)
	for len(idle.batched())+len(requests[*kindredv1.PutRequest](idle.fakeNode)) == 0 {
		mustPut(t.Context(), t, c, "k", 1)
	}
	if len(idle.batched()) == 0 {
		t.Error("the first put to the second endpoint was unary")
	}
}

func TestBusyClientRotatesEndpointsInRuns(t *testing.T) {
	c := dialNodes(t, []*fakeNode{startBatchingNode(t).fakeNode, startBatchingNode(t).fakeNode, startBatchingNode(t).fakeNode})
	switches := func(calls int) (count int, used map[*endpoint]bool) {
		used = make(map[*endpoint]bool)
		last := c.endpoints.next(nil)
		for range calls {
			e := c.endpoints.next(nil)
			if e != last {
				count++
			}
			used[e], last = true, e
		}
		return count, used
	}
	if count, _ := switches(6); count != 6 {
		t.Errorf("an idle client switched endpoints %d times in 6 calls", count)
	}
	c.endpoints.inFlight.Add(batchingCallsMin)
	if count, used := switches(3 * callsPerRun); count != 3 || len(used) != 3 {
		t.Errorf("a busy client switched %d times among %d endpoints, want 3 and 3", count, len(used))
	}
}
