package kindred

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// Limits for one pipeline message. The server accepts 1,000 operations and 4 MiB, but smaller messages keep responses
// flowing.
const (
	groupOperationsMax = 1000
	groupBytesMax      = 1 << 20
	// operationBytesMax limits a single operation, which is sent alone if it is large. An operation that exceeded the
	// server's message limit would end the stream and fail every other operation on it.
	operationBytesMax = 3 << 20
)

// A lane is one Pipeline stream to one endpoint. When the stream breaks, its operations are retried on other streams.
type lane struct {
	pipeline *Pipeline
	endpoint *endpoint
	ctx      context.Context
	cancel   context.CancelFunc
	// wake signals the writer that operations were queued.
	wake chan struct{}
	// token is the access token that the stream was opened with, or an older one.
	token string

	mu     sync.Mutex
	ended  bool
	queue  []*pipelined          // Not sent yet.
	sent   map[uint64]*pipelined // Awaiting a response, by ID.
	lastID uint64
}

func newLane(p *Pipeline, e *endpoint) *lane {
	l := &lane{pipeline: p, endpoint: e, wake: make(chan struct{}, 1), sent: make(map[uint64]*pipelined)}
	l.ctx, l.cancel = context.WithCancel(p.ctx)
	return l
}

func (l *lane) hasEnded() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended
}

// add queues an operation. It returns false if the stream has ended.
func (l *lane) add(op *pipelined) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return false
	}
	l.queue = append(l.queue, op)
	select {
	case l.wake <- struct{}{}:
	default:
	}
	return true
}

// run opens the stream and sends queued operations until the stream ends.
func (l *lane) run() {
	defer l.cancel()
	l.token = l.pipeline.client.options.currentToken()
	stream, err := l.endpoint.kv.Pipeline(l.ctx)
	if err != nil {
		l.end(err)
		return
	}
	received := make(chan struct{})
	go func() {
		defer close(received)
		l.end(l.receive(stream))
	}()
	for {
		select {
		case <-l.wake:
		case <-received:
			return
		}
		for group := l.take(); len(group) > 0; group = l.take() {
			err := stream.Send(&kindredv1.PipelineRequest{Operations: group})
			if err == nil {
				continue
			}
			if !errors.Is(err, io.EOF) {
				l.cancel()
			}
			// EOF means that the stream has ended. receive gets the actual error.
			<-received
			return
		}
	}
}

// take dequeues the operations for the next message. From this point on, they count as possibly sent.
func (l *lane) take() []*kindredv1.Operation {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Read the clock under the lock. Otherwise an operation queued in between would get too long a timeout.
	now := time.Now()
	count, bytes := 0, 0
	for count < len(l.queue) && count < groupOperationsMax {
		bytes += l.queue[count].bytes
		if count > 0 && bytes > groupBytesMax {
			break
		}
		count++
	}
	group := make([]*kindredv1.Operation, 0, count)
	for _, op := range l.queue[:count] {
		l.lastID++
		l.sent[l.lastID] = op
		group = append(group, &kindredv1.Operation{
			Id: l.lastID,
			Op: op.request.Op,
			// The server requires a positive timeout. The next sweep fails any expired operations.
			Timeout: durationpb.New(max(op.deadline.Sub(now), time.Millisecond)),
		})
	}
	l.queue = l.queue[count:]
	return group
}

func (l *lane) receive(stream grpc.BidiStreamingClient[kindredv1.PipelineRequest, kindredv1.PipelineResponse]) error {
	for {
		response, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return status.Error(codes.Unavailable, "the server ended the stream")
		}
		if err != nil {
			return err
		}
		for _, result := range response.GetResults() {
			l.answered(result)
		}
	}
}

func (l *lane) answered(result *kindredv1.OperationResult) {
	l.mu.Lock()
	op := l.sent[result.GetId()]
	delete(l.sent, result.GetId())
	l.mu.Unlock()
	failed := cmp.Or(result.GetStatus(), mergesByItself(result.GetGet()))
	switch {
	case op == nil: // The operation already timed out.
	case failed.GetCode() == int32(codes.OK):
		op.resolve(result, nil)
	case failed.GetCode() == int32(codes.Unauthenticated) && l.pipeline.renewed(l):
		// The node did not execute the operation.
		l.pipeline.failed(op, failure{code: codes.Unavailable, message: "the stream was opened with an outdated access token"})
	default:
		l.pipeline.failed(op, failureOfItem(failed))
	}
}

// endIfEmpty ends the stream if it has no operations left, and reports whether it did.
func (l *lane) endIfEmpty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) > 0 || len(l.sent) > 0 {
		return false
	}
	l.cancel()
	return true
}

// end marks the stream as ended, and retries or fails its remaining operations.
func (l *lane) end(err error) {
	l.mu.Lock()
	l.ended = true
	queue, sent := l.queue, l.sent
	l.queue, l.sent = nil, nil
	l.mu.Unlock()
	f := failureOf(err, true)
	f.ofStream = true
	for _, op := range sent {
		l.pipeline.failed(op, f)
	}
	f.sent = false
	for _, op := range queue {
		l.pipeline.failed(op, f)
	}
}

// expire fails the operations whose deadline has passed.
func (l *lane) expire(now time.Time) {
	late := failure{code: codes.DeadlineExceeded, message: "timed out waiting for a response"}
	var queued, sent []*pipelined
	l.mu.Lock()
	kept := l.queue[:0]
	for _, op := range l.queue {
		if now.Before(op.deadline) {
			kept = append(kept, op)
		} else {
			queued = append(queued, op)
		}
	}
	l.queue = kept
	for id, op := range l.sent {
		if !now.Before(op.deadline) {
			delete(l.sent, id)
			sent = append(sent, op)
		}
	}
	l.mu.Unlock()
	for _, op := range queued {
		l.pipeline.failed(op, late)
	}
	late.sent = true
	for _, op := range sent {
		l.pipeline.failed(op, late)
	}
}
