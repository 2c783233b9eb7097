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

// Limits for one pipeline message. The server accepts up to 1,000 operations and 4 MiB, but smaller messages give a
// steadier flow of responses.
const (
	messageOperationsMax = 1000
	messageBytesMax      = 1 << 20
	// operationBytesMax limits the size of one operation. A large operation is sent in a message of its own. If that
	// message exceeded the server's limit, the server would end the stream, failing all of its other operations.
	operationBytesMax = 3 << 20
)

// An opStream is one Pipeline stream to one endpoint. When the stream breaks, its operations are retried on other
// streams.
type opStream struct {
	pipeline *Pipeline
	endpoint *endpoint
	ctx      context.Context
	cancel   context.CancelFunc
	// wake signals the writer that operations were queued.
	wake chan struct{}
	// token is the client's access token, read just before the stream was opened. If the token was renewed right after
	// it was read, the stream may be using a newer one.
	token string

	mu     sync.Mutex
	ended  bool
	queue  []*pipelined          // Not sent yet.
	sent   map[uint64]*pipelined // Awaiting a response, by ID.
	lastID uint64
}

func newOpStream(p *Pipeline, e *endpoint) *opStream {
	s := &opStream{pipeline: p, endpoint: e, wake: make(chan struct{}, 1), sent: make(map[uint64]*pipelined)}
	s.ctx, s.cancel = context.WithCancel(p.ctx)
	return s
}

func (s *opStream) hasEnded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended
}

// add queues an operation. It returns false if the stream has ended.
func (s *opStream) add(op *pipelined) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return false
	}
	s.queue = append(s.queue, op)
	select {
	case s.wake <- struct{}{}:
	default:
	}
	return true
}

// run opens the stream and sends queued operations until the stream ends.
func (s *opStream) run() {
	defer s.cancel()
	s.token = s.pipeline.client.options.currentToken()
	conn, release, err := s.endpoint.streams.acquire()
	if err != nil {
		s.end(err)
		return
	}
	defer release()
	f := &flight{endpoint: s.endpoint, stream: true}
	s.pipeline.client.monitor.begin(f)
	defer s.pipeline.client.monitor.end(f, nil)
	stream, err := kindredv1.NewKeyValueServiceClient(conn).Pipeline(s.ctx)
	if err != nil {
		s.end(err)
		return
	}
	received := make(chan struct{})
	go func() {
		defer close(received)
		s.end(s.receive(stream))
	}()
	for {
		select {
		case <-s.wake:
		case <-received:
			return
		}
		for group := s.take(); len(group) > 0; group = s.take() {
			err := stream.Send(&kindredv1.PipelineRequest{Operations: group})
			if err == nil {
				continue
			}
			if !errors.Is(err, io.EOF) {
				s.cancel()
			}
			// EOF only means that the stream has ended. The receiving goroutine reports the actual error.
			<-received
			return
		}
	}
}

// take dequeues the operations for the next message. Once an operation is dequeued, the client assumes that it may have
// been sent.
func (s *opStream) take() []*kindredv1.Operation {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Read the clock while holding the lock. Otherwise, an operation could be queued after the clock was read, and the
	// timeout computed for it would be too long.
	now := time.Now()
	count, bytes := 0, 0
	for count < len(s.queue) && count < messageOperationsMax {
		bytes += s.queue[count].bytes
		if count > 0 && bytes > messageBytesMax {
			break
		}
		count++
	}
	group := make([]*kindredv1.Operation, 0, count)
	for _, op := range s.queue[:count] {
		s.lastID++
		s.sent[s.lastID] = op
		group = append(group, op.trace.addTo(&kindredv1.Operation{
			Id: s.lastID,
			Op: op.request.Op,
			// The server requires a positive timeout. The next sweep fails any expired operations.
			Timeout: durationpb.New(max(op.deadline.Sub(now), time.Millisecond)),
		}))
	}
	s.queue = s.queue[count:]
	return group
}

func (s *opStream) receive(stream grpc.BidiStreamingClient[kindredv1.PipelineRequest, kindredv1.PipelineResponse]) error {
	for {
		response, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return status.Error(codes.Unavailable, "the server ended the stream")
		}
		if err != nil {
			return err
		}
		for _, result := range response.GetResults() {
			s.handleResult(result)
		}
	}
}

func (s *opStream) handleResult(result *kindredv1.OperationResult) {
	s.mu.Lock()
	op := s.sent[result.GetId()]
	delete(s.sent, result.GetId())
	s.mu.Unlock()
	failed := cmp.Or(result.GetStatus(), mismatchIfCRDT(result.GetGet()))
	switch {
	case op == nil: // The operation already timed out.
	case failed.GetCode() == int32(codes.OK):
		op.resolve(result, nil)
	case failed.GetCode() == int32(codes.Unauthenticated) && s.pipeline.renewed(s):
		// The node did not execute the operation.
		s.pipeline.failed(op, failure{code: codes.Unavailable, message: "the stream was opened with an outdated access token"})
	default:
		s.pipeline.failed(op, failureOfItem(failed))
	}
}

// endIfEmpty ends the stream if it has no operations left, and reports whether it did.
func (s *opStream) endIfEmpty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) > 0 || len(s.sent) > 0 {
		return false
	}
	s.cancel()
	return true
}

// end marks the stream as ended, and retries or fails its remaining operations.
func (s *opStream) end(err error) {
	s.mu.Lock()
	s.ended = true
	queue, sent := s.queue, s.sent
	s.queue, s.sent = nil, nil
	s.mu.Unlock()
	f := failureOf(err, true)
	f.streamEnded = true
	for _, op := range sent {
		s.pipeline.failed(op, f)
	}
	f.sent = false
	for _, op := range queue {
		s.pipeline.failed(op, f)
	}
}

// expire fails the operations whose deadline has passed.
func (s *opStream) expire(now time.Time) {
	late := failure{code: codes.DeadlineExceeded, message: "timed out waiting for a response"}
	var queued, sent []*pipelined
	s.mu.Lock()
	kept := s.queue[:0]
	for _, op := range s.queue {
		if now.Before(op.deadline) {
			kept = append(kept, op)
		} else {
			queued = append(queued, op)
		}
	}
	s.queue = kept
	for id, op := range s.sent {
		if !now.Before(op.deadline) {
			delete(s.sent, id)
			sent = append(sent, op)
		}
	}
	s.mu.Unlock()
	for _, op := range queued {
		s.pipeline.failed(op, late)
	}
	late.sent = true
	for _, op := range sent {
		s.pipeline.failed(op, late)
	}
}
