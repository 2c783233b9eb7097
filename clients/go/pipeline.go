package kindred

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

const defaultInFlight = 1024

// A Pipeline keeps many operations in flight on one stream per endpoint, which is several times faster than one call
// per operation. Operations that are queued while a message is being sent are combined into the next message. A
// Pipeline is safe for concurrent use.
//
// Its methods return a [Future] immediately, unless the [WithInFlight] limit is reached. In that case they block until
// an operation completes. Operations are unordered, even on the same key. If order matters, wait for one operation
// before you queue the next.
//
// Failed operations are retried under the same rules as [Client] methods. If a stream ends for any reason, its pending
// operations are retried too. If a node stops responding, its reads move to another node, but its writes wait for their
// timeout. An operation larger than 3 MiB fails with [ErrTooLarge].
type Pipeline struct {
	client *Client
	slots  chan struct{}

	// ctx is canceled when the client is closed, or when the pipeline is closed and drained.
	ctx    context.Context
	cancel context.CancelFunc

	streams sync.Map // *streamGroup by *endpoint

	mu          sync.Mutex
	closed      bool
	outstanding sync.WaitGroup
}

// A PipelineOption configures a [Pipeline].
type PipelineOption func(*Pipeline)

// WithInFlight sets the maximum number of outstanding operations. The default is 1,024.
func WithInFlight(n int) PipelineOption {
	return func(p *Pipeline) { p.slots = make(chan struct{}, max(1, n)) }
}

// Pipeline starts a pipeline. Close it when it is no longer needed.
func (c *Client) Pipeline(opts ...PipelineOption) *Pipeline {
	p := &Pipeline{client: c, slots: make(chan struct{}, defaultInFlight)}
	p.ctx, p.cancel = context.WithCancel(c.ctx)
	for _, opt := range opts {
		opt(p)
	}
	return p
}

// Close waits for all operations to complete and then ends the streams. Operations queued after Close fail with
// [ErrClosed].
func (p *Pipeline) Close() error {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.outstanding.Wait()
	p.cancel()
	return nil
}

// Get queues a read; see [Client.Get]. If the pipeline is full, Get blocks until there is room or ctx is done. The
// deadline of ctx also applies to the read itself. To stop waiting for a queued operation, use [Future.Wait].
func (p *Pipeline) Get(ctx context.Context, bucket, key string, opts ...ReadOption) *Future[GetResult] {
	op := operation{name: "get", key: Key{bucket, key}}
	opts = slices.Clone(opts)
	request := func(linearizable bool) (*kindredv1.Operation, *kindredv1.WriteOptions) {
		return &kindredv1.Operation{Op: &kindredv1.Operation_Get{Get: p.client.getRequest(linearizable, op.key, opts)}}, nil
	}
	return enqueue(ctx, p, op, Value{}, request, func(r *kindredv1.OperationResult) GetResult {
		p.client.observe(r.GetGet().GetReport().GetTopologyEpoch())
		return getResultFromProto(r.GetGet())
	})
}

// Put queues a put; see [Client.Put] and [Pipeline.Get]. It copies the value, so you can reuse its buffer.
func (p *Pipeline) Put(ctx context.Context, bucket, key string, value Value, opts ...PutOption) *Future[*WriteResult] {
	op := operation{name: "put", write: true, key: Key{bucket, key}}
	value, opts = value.clone(), slices.Clone(opts)
	request := func(linearizable bool) (*kindredv1.Operation, *kindredv1.WriteOptions) {
		put := p.client.putRequest(linearizable, op.key, value, opts)
		return &kindredv1.Operation{Op: &kindredv1.Operation_Put{Put: put}}, put.Options
	}
	return enqueue(ctx, p, op, value, request, func(r *kindredv1.OperationResult) *WriteResult {
		p.client.observe(r.GetPut().GetReport().GetTopologyEpoch())
		return putResultFromProto(r.GetPut())
	})
}

// Delete queues a delete; see [Client.Delete] and [Pipeline.Get].
func (p *Pipeline) Delete(ctx context.Context, bucket, key string, opts ...DeleteOption) *Future[*WriteResult] {
	op := operation{name: "delete", write: true, key: Key{bucket, key}}
	opts = slices.Clone(opts)
	request := func(linearizable bool) (*kindredv1.Operation, *kindredv1.WriteOptions) {
		del := p.client.deleteRequest(linearizable, op.key, opts)
		return &kindredv1.Operation{Op: &kindredv1.Operation_Delete{Delete: del}}, del.Options
	}
	return enqueue(ctx, p, op, Value{}, request, func(r *kindredv1.OperationResult) *WriteResult {
		p.client.observe(r.GetDelete().GetReport().GetTopologyEpoch())
		return deleteResultFromProto(r.GetDelete())
	})
}

// Touch queues a touch; see [Client.Touch] and [Pipeline.Get].
func (p *Pipeline) Touch(ctx context.Context, bucket, key string, opts ...TouchOption) *Future[*TouchResult] {
	op := operation{name: "touch", write: true, key: Key{bucket, key}}
	opts = slices.Clone(opts)
	request := func(linearizable bool) (*kindredv1.Operation, *kindredv1.WriteOptions) {
		touch := p.client.touchRequest(linearizable, op.key, opts)
		return &kindredv1.Operation{Op: &kindredv1.Operation_Touch{Touch: touch}}, touch.Options
	}
	return enqueue(ctx, p, op, Value{}, request, func(r *kindredv1.OperationResult) *TouchResult {
		p.client.observe(r.GetTouch().GetReport().GetTopologyEpoch())
		return touchResultFromProto(r.GetTouch())
	})
}

// pipelined is the state of an operation that has not completed. It gets a goroutine only after an attempt has failed,
// because one goroutine for each operation would raise the client's CPU time by more than half.
type pipelined struct {
	attempts
	request  *kindredv1.Operation
	trace    *traceContext
	bytes    int
	deadline time.Time
	resolve  func(*kindredv1.OperationResult, error)
	// rebuild is nil if request was built for a linearizable bucket.
	rebuild requestBuilder
}

// A requestBuilder returns the request for an operation, and its options if the operation is a write.
type requestBuilder func(linearizable bool) (*kindredv1.Operation, *kindredv1.WriteOptions)

func enqueue[T any](
	ctx context.Context, p *Pipeline, op operation, value Value, build requestBuilder,
	convert func(*kindredv1.OperationResult) T,
) *Future[T] {
	linearizable := p.client.linearizable.has(op.key)
	request, options := build(linearizable)
	op.identify(options)
	op.pipelined = true
	if linearizable {
		build = nil
	}
	f := &Future[T]{op: op, done: make(chan struct{})}
	deadline := time.Now().Add(p.client.options.timeout)
	if d, ok := ctx.Deadline(); ok && d.Before(deadline) {
		deadline = d
	}
	var none T
	if err := cmp.Or(op.invalid(value), op.invalidTTL(request.GetPut()), op.invalidTTL(request.GetTouch())); err != nil {
		f.resolve(none, err)
		return f
	}
	trace := p.client.options.traceOf(ctx)
	bytes := proto.Size(trace.addTo(request))
	if bytes > operationBytesMax {
		field := "value.data"
		if len(value.Data) == 0 {
			field = "key.key"
		}
		f.resolve(none, tooLarge(op, field, bytes, operationBytesMax))
		return f
	}
	if err := p.enter(ctx, op); err != nil {
		f.resolve(none, err)
		return f
	}
	p.send(p.ctx, &pipelined{
		attempts: attempts{op: op, limit: p.client.options.attempts},
		request:  request,
		trace:    trace,
		bytes:    bytes,
		deadline: deadline,
		rebuild:  build,
		resolve: func(r *kindredv1.OperationResult, err error) {
			if err != nil {
				f.resolve(none, err)
			} else {
				f.resolve(convert(r), nil)
			}
			p.leave()
		},
	})
	return f
}

// enter waits for a free in-flight slot.
func (p *Pipeline) enter(ctx context.Context, op operation) error {
	select {
	case p.slots <- struct{}{}:
	case <-ctx.Done():
		return notStarted(op, codeOf(ctx.Err()), ctx.Err())
	case <-p.ctx.Done():
		return notStarted(op, codes.Canceled, ErrClosed)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.ctx.Err() != nil {
		<-p.slots
		return notStarted(op, codes.Canceled, ErrClosed)
	}
	p.outstanding.Add(1)
	return nil
}

func (p *Pipeline) leave() {
	<-p.slots
	p.outstanding.Done()
}

// send starts the operation's next attempt.
func (p *Pipeline) send(ctx context.Context, op *pipelined) {
	p.client.choose(ctx, &op.attempts)
	call := &streamedCall{
		request: op.request, bytes: op.bytes, deadline: op.deadline, movable: !op.op.write && !op.isLast(),
	}
	call.onDone = func() {
		if err := errorOfCall(op.request, call); err != nil {
			go p.retry(op, call.stream, failureOf(err, call.sent))
		} else {
			op.resolve(call.result, nil)
		}
	}
	p.add(op.endpoint, call)
}

// errorOfCall returns the error of a finished attempt, or nil if it succeeded.
func errorOfCall(request *kindredv1.Operation, call *streamedCall) error {
	switch failed := cmp.Or(call.result.GetStatus(), mismatchIfCRDT(call.result.GetGet())); {
	case call.err != nil:
		return call.err
	case failed.GetCode() != int32(codes.OK):
		return failureOfItem(failed)
	case !resultMatches(request, call.result):
		return errResultMismatch
	default:
		return nil
	}
}

// retry resends an operation whose attempt on a stream has failed, or completes it with an error.
func (p *Pipeline) retry(op *pipelined, s *callStream, f failure) {
	ctx, cancel := context.WithDeadline(context.Background(), op.deadline)
	defer cancel()
	if f.code == codes.DeadlineExceeded {
		s.retireIfSilent()
	}
	if f.code == codes.Unauthenticated && !f.streamEnded && p.renewed(s) {
		// The node did not execute the operation.
		f = failure{code: codes.Unavailable, message: "the stream was opened with an outdated access token"}
	}
	if err := p.client.backOff(ctx, &op.attempts, f, false); err != nil {
		if op.rebuild == nil || !p.client.rejectedDefaults(ctx, op.op.key, err) {
			op.resolve(nil, err)
			return
		}
		request, options := op.rebuild(true)
		op.request = request
		op.op.identify(options)
		op.trace.addTo(op.request)
		op.rebuild, op.attempts = nil, attempts{op: op.op, limit: op.limit}
	}
	if op.unknown {
		// Modify a copy, because the broken stream may still be sending the original request.
		op.request = proto.CloneOf(op.request)
		markRetry(op.request.GetPut())
		markRetry(op.request.GetDelete())
		markRetry(op.request.GetTouch())
	}
	p.send(ctx, op)
}
