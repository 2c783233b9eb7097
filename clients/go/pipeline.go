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

// sweepInterval is how often the client checks for operations that have timed out. The server enforces timeouts too, so
// this check matters only when no response arrives.
const sweepInterval = 20 * time.Millisecond

// A Pipeline keeps many operations in flight on one stream per endpoint, which is several times faster than one call
// per operation. Operations that are queued while a message is being sent are combined into the next message. A
// Pipeline is safe for concurrent use.
//
// Its methods return a [Future] immediately, unless the [WithInFlight] limit is reached. In that case they block until
// an operation completes. Operations are unordered, even on the same key. If order matters, wait for one operation
// before you queue the next.
//
// Failed operations are retried under the same rules as [Client] methods. If a stream ends for any reason, its pending
// operations are retried too. An operation larger than 3 MiB fails with [ErrTooLarge].
type Pipeline struct {
	client *Client
	slots  chan struct{}

	// ctx is canceled when the client is closed, or when the pipeline is closed and drained.
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex
	closed  bool
	streams map[*endpoint]*opStream
	// draining holds streams that were opened with an outdated token. They accept no new operations and end once they
	// are empty.
	draining    []*opStream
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
	p := &Pipeline{client: c, slots: make(chan struct{}, defaultInFlight), streams: make(map[*endpoint]*opStream)}
	p.ctx, p.cancel = context.WithCancel(c.ctx)
	for _, opt := range opts {
		opt(p)
	}
	go p.sweep()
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
	request := func(linearizable bool) (*kindredv1.Operation, RequestID) {
		return &kindredv1.Operation{Op: &kindredv1.Operation_Get{Get: p.client.getRequest(linearizable, op.key, opts)}}, RequestID{}
	}
	return enqueue(ctx, p, op, Value{}, request, func(r *kindredv1.OperationResult) GetResult {
		p.client.observe(r.GetGet().GetReport().GetTopologyEpoch())
		return getResultFromProto(r.GetGet())
	})
}

// Put queues a put; see [Client.Put] and [Pipeline.Get]. Do not modify the value until the put completes.
func (p *Pipeline) Put(ctx context.Context, bucket, key string, value Value, opts ...PutOption) *Future[*WriteResult] {
	op := operation{name: "put", write: true, key: Key{bucket, key}}
	opts = slices.Clone(opts)
	request := func(linearizable bool) (*kindredv1.Operation, RequestID) {
		put := p.client.putRequest(linearizable, op.key, value, opts)
		return &kindredv1.Operation{Op: &kindredv1.Operation_Put{Put: put}}, RequestID(put.Options.RequestId)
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
	request := func(linearizable bool) (*kindredv1.Operation, RequestID) {
		del := p.client.deleteRequest(linearizable, op.key, opts)
		return &kindredv1.Operation{Op: &kindredv1.Operation_Delete{Delete: del}}, RequestID(del.Options.RequestId)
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
	request := func(linearizable bool) (*kindredv1.Operation, RequestID) {
		touch := p.client.touchRequest(linearizable, op.key, opts)
		return &kindredv1.Operation{Op: &kindredv1.Operation_Touch{Touch: touch}}, RequestID(touch.Options.RequestId)
	}
	return enqueue(ctx, p, op, Value{}, request, func(r *kindredv1.OperationResult) *TouchResult {
		p.client.observe(r.GetTouch().GetReport().GetTopologyEpoch())
		return touchResultFromProto(r.GetTouch())
	})
}

// pipelined is the state of an operation that has not completed. At any time, the operation is either assigned to
// exactly one stream or waiting to be retried.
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

// A requestBuilder returns the request for an operation, and its request ID if the operation is a write.
type requestBuilder func(linearizable bool) (*kindredv1.Operation, RequestID)

func enqueue[T any](
	ctx context.Context, p *Pipeline, op operation, value Value, build requestBuilder,
	convert func(*kindredv1.OperationResult) T,
) *Future[T] {
	linearizable := p.client.linearizable.has(op.key)
	request, id := build(linearizable)
	op.requestID = id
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
	p.send(&pipelined{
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

// send picks an endpoint for the operation's next attempt, and queues the operation on that endpoint's stream.
func (p *Pipeline) send(op *pipelined) {
	p.client.regions.wait(p.client.ctx)
	op.endpoint = p.client.route(op.op.key, op.endpoint)
	op.count++
	for !p.stream(op.endpoint).add(op) {
		// The stream ended before the operation could be added. The next iteration opens a new one.
	}
}

// stream returns the stream to an endpoint, opening one if needed.
func (p *Pipeline) stream(e *endpoint) *opStream {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.streams[e]
	if s == nil || s.hasEnded() {
		s = newOpStream(p, e)
		p.streams[e] = s
		go s.run()
	}
	return s
}

// renewed reports whether the access token has changed since the stream was opened. If so, it retires the stream so
// that later operations open a new one.
func (p *Pipeline) renewed(s *opStream) bool {
	if p.client.options.currentToken() == s.token {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.streams[s.endpoint] == s {
		delete(p.streams, s.endpoint)
		p.draining = append(p.draining, s)
	}
	return true
}

// failed schedules a retry of the operation, or completes it with an error.
func (p *Pipeline) failed(op *pipelined, f failure) {
	var ended error
	if p.ctx.Err() != nil {
		ended = ErrClosed
	}
	failed := op.failed(f, ended)
	delay, again := op.next(f, ended != nil, time.Until(op.deadline))
	if op.rebuild != nil && p.client.mayHaveRejectedDefaults(failed) {
		go p.resendWithoutDefaults(op, failed)
		return
	}
	if !again {
		op.resolve(nil, failed)
		return
	}
	if op.unknown {
		// Modify a copy, because the broken stream may still be sending the original request.
		op.request = proto.CloneOf(op.request)
		markRetry(op.request.GetPut())
		markRetry(op.request.GetDelete())
		markRetry(op.request.GetTouch())
	}
	time.AfterFunc(delay, func() { p.send(op) })
}

// resendWithoutDefaults resends an operation if its bucket is linearizable. Otherwise, it fails the operation.
func (p *Pipeline) resendWithoutDefaults(op *pipelined, failed *Error) {
	ctx, cancel := context.WithDeadline(p.ctx, op.deadline)
	defer cancel()
	if !p.client.rejectedDefaults(ctx, op.op.key, failed) {
		op.resolve(nil, failed)
		return
	}
	op.request, op.op.requestID = op.rebuild(true)
	op.rebuild, op.attempts = nil, attempts{op: op.op, limit: op.limit}
	p.send(op)
}

// sweep periodically fails operations that have timed out. Otherwise, operations on a hung stream would never complete.
func (p *Pipeline) sweep() {
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-p.ctx.Done():
			return
		}
		p.mu.Lock()
		p.draining = slices.DeleteFunc(p.draining, (*opStream).endIfEmpty)
		streams := slices.Clone(p.draining)
		for _, s := range p.streams {
			streams = append(streams, s)
		}
		p.mu.Unlock()
		for _, s := range streams {
			s.expire(time.Now())
		}
	}
}
