package kindred

// Concurrent calls to one endpoint share a Pipeline stream. This file decides which calls do, and batcher_stream.go
// carries them. Batching replaces only the transport of a call's first attempt, so timeouts, retries and errors work as
// they do for a unary RPC. docs/adr/0029-automatic-batching.md in the Kindred repository explains the limits.

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

const (
	// batchingCallsMin is the number of calls in flight to an endpoint at which batching starts. With fewer, most messages
	// would carry a single call, which saves the node nothing.
	batchingCallsMin = 8
	// batchedCallsMax stays below the number of operations at which a node stops reading from a stream, which is 1,024
	// by default. Slow calls therefore can't block the calls behind them.
	batchedCallsMax = 512
	// Larger requests and responses would delay the calls behind them, and gain little from batching.
	batchedRequestBytesMax  = 4 << 10
	batchedResponseBytesMax = 64 << 10
	// batchingPause is how long calls stay unary after a stream fails, and how long reads do after a large response.
	batchingPause = 10 * time.Second
)

// errSendAlone means that a call was not executed, and that the caller must send it as a unary RPC.
var errSendAlone = errors.New("kindred: the call was not batched")

// A batcher combines the concurrent calls to one endpoint.
type batcher struct {
	kv      kindredv1.KeyValueServiceClient
	options *options
	// inFlight counts first attempts, whether or not they are batched.
	inFlight atomic.Int32

	// mu also guards the state of the batcher's streams and their calls.
	mu sync.Mutex
	// verified is true if the endpoint has served a stream, and no stream has failed since.
	verified         bool
	probing          bool
	pausedUntil      time.Time
	readsPausedUntil time.Time
	// stream accepts new calls. It is nil until a call needs it.
	stream *batchStream
	// pending counts the calls on all streams, including abandoned calls that the node may still be executing.
	pending int
}

// submit adds a call to the current stream. It returns nil if the call must be sent alone.
func (b *batcher) submit(ctx context.Context, op *kindredv1.Operation) *batchedCall {
	if _, found := metadata.FromOutgoingContext(ctx); found || proto.Size(op) > batchedRequestBytesMax {
		return nil
	}
	// Encode the request here, because the caller may modify its value as soon as the call is canceled.
	encoded, err := proto.Marshal(op)
	if err != nil {
		return nil // The unary RPC reports the error.
	}
	token, now := b.options.currentToken(), time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.verified {
		if !b.probing && !now.Before(b.pausedUntil) {
			b.probing = true
			go b.probe()
		}
		return nil
	}
	if b.pending >= batchedCallsMax || op.GetGet() != nil && now.Before(b.readsPausedUntil) {
		return nil
	}
	if b.stream == nil {
		b.stream = newBatchStream(b, token)
	}
	if b.stream.token != token {
		return nil
	}
	deadline, _ := ctx.Deadline()
	call := &batchedCall{encoded: encoded, deadline: deadline, done: make(chan struct{})}
	b.stream.add(call)
	return call
}

// probe opens an empty stream, so that no call depends on a proxy or a mock that doesn't serve the Pipeline method.
func (b *batcher) probe() {
	ctx, cancel := context.WithTimeout(context.Background(), b.options.timeout)
	defer cancel()
	stream, err := b.kv.Pipeline(ctx)
	if err == nil {
		err = stream.CloseSend()
	}
	if err == nil {
		_, err = stream.Recv()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.probing = false
	if b.verified = errors.Is(err, io.EOF); !b.verified {
		b.pause()
	}
}

// pause stops batching until a later probe succeeds. The caller must hold b.mu.
func (b *batcher) pause() {
	b.verified, b.pausedUntil = false, time.Now().Add(batchingPause)
}

// wait returns the result of a call, or the same error that a unary RPC would return.
func (b *batcher) wait(ctx context.Context, call *batchedCall) (result *kindredv1.OperationResult, sent bool, err error) {
	select {
	case <-call.done:
	case <-ctx.Done():
		b.mu.Lock()
		defer b.mu.Unlock()
		call.abandoned = true
		return nil, call.sent, status.FromContextError(ctx.Err()).Err()
	}
	failed := call.result.GetStatus()
	switch code := codes.Code(failed.GetCode()); {
	case errors.Is(call.err, errSendAlone) || code == codes.Unauthenticated:
		// The token that opened the stream may have expired, so let the call present its own.
		return nil, false, errSendAlone
	case code != codes.OK:
		return nil, true, errorOf(failed)
	default:
		return call.result, true, call.err
	}
}

// A batchingClient makes one attempt of one call. It batches the call if it can, and sends a unary RPC otherwise.
type batchingClient struct {
	kindredv1.KeyValueServiceClient
	batcher *batcher
	// sent is true if a stream may have delivered the call.
	sent bool
}

// send returns errSendAlone if the call is not batched.
func (c *batchingClient) send(ctx context.Context, op *kindredv1.Operation) (result *kindredv1.OperationResult, err error) {
	call := c.batcher.submit(ctx, op)
	if call == nil {
		return nil, errSendAlone
	}
	result, c.sent, err = c.batcher.wait(ctx, call)
	return result, err
}

func (c *batchingClient) Get(ctx context.Context, r *kindredv1.GetRequest, opts ...grpc.CallOption) (*kindredv1.GetResponse, error) {
	result, err := c.send(ctx, &kindredv1.Operation{Op: &kindredv1.Operation_Get{Get: r}})
	response := result.GetGet()
	if errors.Is(err, errSendAlone) {
		response, err = c.KeyValueServiceClient.Get(ctx, r, opts...)
	}
	if proto.Size(response) > batchedResponseBytesMax {
		c.batcher.mu.Lock()
		defer c.batcher.mu.Unlock()
		c.batcher.readsPausedUntil = time.Now().Add(batchingPause)
	}
	return response, err
}

func (c *batchingClient) Put(ctx context.Context, r *kindredv1.PutRequest, opts ...grpc.CallOption) (*kindredv1.PutResponse, error) {
	if decodable(r.GetCondition().GetRevision(), r.GetExpireTime().GetSeconds()) {
		result, err := c.send(ctx, &kindredv1.Operation{Op: &kindredv1.Operation_Put{Put: r}})
		if !errors.Is(err, errSendAlone) {
			return result.GetPut(), err
		}
	}
	return c.KeyValueServiceClient.Put(ctx, r, opts...)
}

func (c *batchingClient) Delete(ctx context.Context, r *kindredv1.DeleteRequest, opts ...grpc.CallOption) (*kindredv1.DeleteResponse, error) {
	if decodable(r.GetCondition().GetRevision(), 0) {
		result, err := c.send(ctx, &kindredv1.Operation{Op: &kindredv1.Operation_Delete{Delete: r}})
		if !errors.Is(err, errSendAlone) {
			return result.GetDelete(), err
		}
	}
	return c.KeyValueServiceClient.Delete(ctx, r, opts...)
}

func (c *batchingClient) Update(ctx context.Context, r *kindredv1.UpdateRequest, opts ...grpc.CallOption) (*kindredv1.UpdateResponse, error) {
	result, err := c.send(ctx, &kindredv1.Operation{Op: &kindredv1.Operation_Update{Update: r}})
	if errors.Is(err, errSendAlone) {
		return c.KeyValueServiceClient.Update(ctx, r, opts...)
	}
	return result.GetUpdate(), err
}

// decodable reports whether a node can decode a request's 64-bit integers. If it can't, it fails the whole stream.
func decodable(revision uint64, seconds int64) bool {
	const limit = 1 << 53
	return revision < limit && -limit < seconds && seconds < limit
}
